"""Many small objects, and printed lines."""

import copy
import json

rows = [{"id": number, "tags": [str(number % 97), "x"], "place": {"x": number % 13}} for number in range(120_000)]
for row in json.loads(json.dumps(copy.deepcopy(rows)))[::50]:
    print(row)
