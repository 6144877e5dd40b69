"""Words a notice from the public results of a case."""

import json
import sys

ended = json.load(sys.stdin)
print(json.dumps({"text": f"A flood of {ended['steps']['flood']['depth_m']} m was paid for."}))
