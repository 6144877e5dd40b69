"""A loop of the interpreter."""

total = 0
for number in range(12_000_000):
    total += number * number % 7
print(total)
