"""What the compiler itself calls where one instruction is not enough. Not imported by contracts."""

from mhr import address, buffer, i64, nat, quotient, remainder, shift_left, u8, view


def floor_divide(a: int, b: int) -> int:
    """Division that rounds down, whatever the signs."""
    result = quotient(a, b)
    if remainder(a, b) != 0 and (a ^ b) < 0:
        result -= 1
    return result


def floor_modulo(a: int, b: int) -> int:
    """The remainder with the sign of `b`."""
    result = remainder(a, b)
    if result != 0 and (result ^ b) < 0:
        result += b
    return result


def shift_left_checked(value: int, count: int) -> int:
    """Every bit that leaves at the top is an overflow."""
    if count == 63:
        return value * 2**62 * 2
    return value * shift_left(1, count)


def item_address(data: bytes, index: int) -> nat:
    """Where a byte lies; an index below zero counts from the end."""
    at = index if index >= 0 else index + len(data)
    assert 0 <= at < len(data), -2
    return address(data) + at


def bound(size: int, at: int) -> nat:
    """A bound of a part: below zero it counts from the end, and outside it is the nearer end."""
    inside = at if at >= 0 else max(at + size, 0)
    return min(inside, size)


def part(data: bytes, start: int, stop: int) -> buffer:
    first = bound(len(data), start)
    return view(address(data) + first, max(bound(len(data), stop) - first, 0))


def part_from(data: bytes, start: int) -> buffer:
    first = bound(len(data), start)
    return view(address(data) + first, len(data) - first)


def part_to(data: bytes, stop: int) -> buffer:
    return view(address(data), bound(len(data), stop))


def equal(a: bytes, b: bytes) -> bool:
    """Whether two have the same bytes: eight at a time, then one by one."""
    if len(a) != len(b):
        return False
    at = address(a)
    end = at + len(a)
    move = address(b) - at
    while at + 8 <= end:
        if i64(at) != i64(at + move):
            return False
        at += 8
    while at < end:
        if u8(at) != u8(at + move):
            return False
        at += 1
    return True


def compare(a: bytes, b: bytes) -> int:
    """Below zero if `a` comes first, zero if they are equal, above zero if `b` comes first."""
    at = address(a)
    end = at + min(len(a), len(b))
    move = address(b) - at
    while at + 8 <= end and i64(at) == i64(at + move):
        at += 8
    while at < end:
        difference = u8(at) - u8(at + move)
        if difference != 0:
            return difference
        at += 1
    return len(a) - len(b)


def power(base: int, exponent: int) -> int:
    """Squares only while a square is needed, so that it overflows only if the result does."""
    assert exponent >= 0, "a negative exponent gives no whole number"
    result = 1
    while True:
        if exponent & 1:
            result *= base
        exponent >>= 1
        if not exponent:
            return result
        base *= base


def modular_product(a: int, b: int, modulus: int) -> int:
    """Multiplies two remainders. A large modulus needs doubling and adding, which stay within 64 bits."""
    if abs(modulus) <= 2**31:
        return a * b % modulus
    result = 0
    while b:
        if b & 1:
            result = (result - modulus + a if b > 0 else result - a) % modulus
        a = (a - modulus + a) % modulus
        b = quotient(b, 2)
    return result


def modular_power(base: int, exponent: int, modulus: int) -> int:
    assert exponent >= 0, "pow takes no negative exponent here"
    result = 1 % modulus
    base %= modulus
    while exponent:
        if exponent & 1:
            result = modular_product(result, base, modulus)
        exponent >>= 1
        base = modular_product(base, base, modulus)
    return result


def divide(dividend: int, divisor: int) -> tuple[int, int]:
    return dividend // divisor, dividend % divisor


def bit_length(number: int) -> nat:
    bits = 0
    while number:
        number = quotient(number, 2)
        bits += 1
    return bits


def range_length(start: int, stop: int, step: int) -> nat:
    if step == 0:
        raise ValueError("the step of a range is 0")
    return max(-((start - stop) // step), 0)


def in_range(number: int, start: int, stop: int, step: int) -> bool:
    if step == 0:
        raise ValueError("the step of a range is 0")
    inside = start <= number < stop if step > 0 else stop < number <= start
    return inside and number % step == start % step


def position(index: int, size: int) -> nat:
    """An index of a tuple, counted from its start."""
    assert -size <= index < size, -2
    return index if index >= 0 else index + size


def table_item(table: bytes, index: int) -> int:
    return i64(address(table) + 8 * index)


def startswith(data: bytes, prefix: bytes) -> bool:
    return data[: len(prefix)] == prefix


def endswith(data: bytes, suffix: bytes) -> bool:
    return data[max(len(data) - len(suffix), 0) :] == suffix


def has_byte(byte: int, data: bytes) -> bool:
    assert 0 <= byte <= 255, -5
    return any(one == byte for one in data)


def has_part(wanted: bytes, data: bytes) -> bool:
    return any(startswith(data[at:], wanted) for at in range(len(data) - len(wanted) + 1))


def from_bytes(data: bytes, little: bool, signed: bool) -> int:
    result = 0
    for i in range(len(data)):
        byte = data[len(data) - 1 - i if little else i]
        result = byte - 256 if signed and i == 0 and byte > 127 else result * 256 + byte
    return result
