"""Writes patients.csv, clients.csv and access.txt into the current folder. Every person in them is invented."""

import math
import random
from pathlib import Path

draw = random.Random(634)

patients = ["patient,age,visits,smoker,cost,readmitted"]
for number in range(200):
    age, visits, smoker = draw.randint(28, 95), draw.randint(0, 12), draw.random() < 0.25
    cost = 300 + 12 * age + 85 * visits + 400 * smoker + draw.gauss(0, 120)
    again = draw.random() < 1 / (1 + math.exp(4 - 0.04 * age - 0.3 * visits))
    patients.append(f"patient-{number:03},{age},{visits},{'yes' if smoker else 'no'},{cost:.2f},{again:d}")

clients = ["name,income,debt"]
clients += [f"client-{number:03},{draw.randint(900, 6000)},{draw.uniform(0, 2000):.2f}" for number in range(100)]

requests = [
    f'203.0.113.{draw.randint(1, 30)} - - [01/Mar/2026:10:{minute:02}:00 +0000] "GET {page} HTTP/1.1" 200 512'
    for minute, page in enumerate(draw.choices(["/", "/prices", "/help", "/old"], [6, 3, 2, 1], k=60))
]

for name, lines in {"patients.csv": patients, "clients.csv": clients, "access.txt": requests}.items():
    Path(name).write_text("\n".join(lines) + "\n")
