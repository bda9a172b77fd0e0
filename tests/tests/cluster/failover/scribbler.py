"""Writes, maps, shortens and extends one file at random, and prints a line after each change.

usage: scribbler.py FILE
"""

import mmap
import os
import random
import sys

SIZE_MAX = 4 << 20

draw = random.Random(1)
file = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
while True:
    kind, offset, data = draw.random(), draw.randrange(SIZE_MAX), draw.randbytes(draw.randrange(1, 20_000))
    if kind < 0.02:
        os.ftruncate(file, offset)
    elif kind < 0.3 and offset + len(data) <= os.fstat(file).st_size:
        with mmap.mmap(file, 0) as pages:
            pages[offset : offset + len(data)] = data
    else:
        os.pwrite(file, data, offset)
    print(f"{offset:99}", flush=True)
