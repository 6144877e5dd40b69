"""Health: two clinics know different things about the same patients. Does blood sugar follow age and weight?"""

import numpy as np

import quorate.shares as qs

VISITS = qs.expect(200, {"age": (0, 120), "bmi": (10, 60)}, key="patient", places={"bmi": 1})
LABS = qs.expect(200, {"hba1c": (3, 15)}, key="patient", places={"hba1c": 1})


@qs.program
def study(clinic_a=VISITS, clinic_b=LABS):
    x = np.column_stack([np.ones(len(clinic_a)), clinic_a["age"], clinic_a["bmi"]])
    return dict(zip(["(intercept)", "age", "bmi"], qs.solve(x.T @ x, x.T @ clinic_b["hba1c"]), strict=True))
