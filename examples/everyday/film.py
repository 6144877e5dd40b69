"""Traces the frames of a film, one call for each, and joins them into film.png: an animated PNG that browsers play.

    python film.py [FRAMES [WIDTH [FUEL]]]

Frames that need more than FUEL are traced again with a higher limit. The others are not.
"""

import math
import struct
import sys
import zlib
from pathlib import Path

import quorate

EYE, SUN = (0, 1.5, -5), (-0.48, 0.8, -0.36)


def dot(one, other):
    return one[0] * other[0] + one[1] * other[1] + one[2] * other[2]


def along(start, way, distance):
    return start[0] + distance * way[0], start[1] + distance * way[1], start[2] + distance * way[2]


def distance_to(ball, start, way):
    """How far a ray goes until it meets the ball, whose radius is 1. None if it misses."""
    offset = along(ball, start, -1)
    middle = dot(offset, way)
    inside = 1 - dot(offset, offset) + middle * middle
    return middle - math.sqrt(inside) if inside > 0 and middle > 0 else None


def colour(ball, start, way):
    """What a ray sees: a golden ball that mirrors, a floor of squares with the ball's shadow, or the sky."""
    if distance := distance_to(ball, start, way):
        hit = along(start, way, distance)
        normal = along(hit, ball, -1)
        red, green, blue = colour(ball, hit, along(way, normal, -2 * dot(way, normal)))
        return 0.3 + 0.7 * red, 0.1 + 0.7 * green, 0.3 * blue
    if way[1] >= 0:
        return 0.8 - 0.6 * way[1], 0.9 - 0.5 * way[1], 1
    hit = along(start, way, -start[1] / way[1])
    grey = 0.9 if (math.floor(hit[0]) + math.floor(hit[2])) % 2 else 0.35
    return (grey * (0.4 if distance_to(ball, hit, SUN) else 1),) * 3


@quorate.job(runtime="python-small")  # only WebAssembly counts fuel
def frame(moment, width):
    """The compressed rows of a square PNG picture. `moment` goes from 0 to 1."""
    ball, rows = (0, 1 + 6 * moment * (1 - moment), 0), bytearray()
    for row in range(width):
        rows.append(0)
        for column in range(width):
            way = ((column + 0.5) / width - 0.5, 0.5 - (row + 0.5) / width, 1)
            seen = colour(ball, EYE, along((0, 0, 0), way, 1 / math.sqrt(dot(way, way))))
            rows += bytes(round(255 * share) for share in seen)
    return zlib.compress(rows)


def chunk(kind, data):
    return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))


def joined(frames, width):
    film = b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", struct.pack(">II5B", width, width, 8, 2, 0, 0, 0))
    film += chunk(b"acTL", struct.pack(">II", len(frames), 0))
    for place, pixels in enumerate(frames):
        film += chunk(b"fcTL", struct.pack(">5I2H2B", max(0, 2 * place - 1), width, width, 0, 0, 1, 16, 0, 0))
        film += chunk(b"fdAT", struct.pack(">I", 2 * place) + pixels) if place else chunk(b"IDAT", pixels)
    return film + chunk(b"IEND", b"")


def main(frames=16, width=128, fuel=10**10):
    calls = frame.options(fuel=fuel).submit_map([place / frames for place in range(frames)], width=width)
    if failed := calls.failed():
        print(f"tracing {len(failed)} frames again")
        calls.retry(fuel=None)
    Path("film.png").write_bytes(joined(calls.results(), width))
    print(f"film.png has {frames} frames of {width} x {width}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
