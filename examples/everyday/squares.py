"""Starts a detached map, and prints its id. Another program reads the values with `square.from_id(ID).results()`."""

import quorate


@quorate.job(runtime="python-small")
def square(number):
    return number * number


if __name__ == "__main__":
    print(square.spawn_map([2, 3, 4]).id)
