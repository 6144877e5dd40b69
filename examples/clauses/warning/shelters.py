"""How many shelters to open for a forecast. The numbers are made up."""

import json
import sys

forecast = json.load(sys.stdin)
print(json.dumps({"shelters": 2 + int(forecast["km_h"] - 90) // 10}))
