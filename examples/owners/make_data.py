"""Writes the tables of this folder. All people, loans and cases are invented."""

from pathlib import Path
from random import Random

dice = Random(7)


def write(name, header, rows):
    dice.shuffle(rows)
    lines = [header, *(",".join(map(str, row)) for row in rows)]
    Path(__file__).with_name(name).write_text("\n".join(lines) + "\n")


people = [(f"P-{dice.getrandbits(32):08x}", dice.randint(20, 90), round(dice.uniform(18, 40), 1)) for _ in range(200)]
sugar = [(who, round(3 + 0.02 * age + 0.08 * bmi + dice.gauss(0, 0.3), 1)) for who, age, bmi in people]
write("patients.csv", "patient,age,bmi", people)
write("labs.csv", "patient,hba1c", sugar)

customers = [f"C-{dice.getrandbits(32):08x}" for _ in range(150)]
write("loans.csv", "customer,loan", [(who, dice.randint(1_000, 400_000)) for who in customers])
write("arrears.csv", "customer,late", [(who, dice.choices(["no", "yes"], [4, 1])[0]) for who in customers])

for name, count in (("cases_a.csv", 80), ("cases_b.csv", 120)):
    kinds = dice.choices(["no", "yes"], k=count)
    write(name, "amount,mediated", [(dice.randint(5_000, 90_000 if one == "yes" else 140_000), one) for one in kinds])

residents = [(f"R-{dice.getrandbits(32):08x}", dice.randint(40, 95), dice.randint(0, 2)) for _ in range(320)]
stays = [
    (who, dice.randint(1, 20 - 4 * doses), int(dice.random() < age / 180 - 0.12 * doses))
    for who, age, doses in residents[:240]
]
write("vaccinations.csv", "person,age,doses", residents[20:])
write("stays.csv", "person,nights,died", stays)
