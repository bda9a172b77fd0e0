"""An Ethernet switch that delays each frame, and loses some. It ends with its input.

usage: delay_line.py SECONDS LOST_PERCENT TAP...
"""

import fcntl
import os
import random
import select
import struct
import sys
import time
from collections import deque

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
# Frames that are read from one port before the due ones are sent.
BATCH = 64


def make_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return tap


class Switch:
    def __init__(self, delay: float, loss: float, taps: list[int]) -> None:
        self.delay = delay
        self.loss = loss
        self.taps = taps
        self.tap_of_address: dict[bytes, int] = {}
        # When each frame is due, and where it came from.
        self.under_way: deque[tuple[float, int, bytes]] = deque()

    def receive(self, tap: int) -> None:
        due = time.monotonic() + self.delay
        for _ in range(BATCH):
            try:
                frame = os.read(tap, 2048)
            except BlockingIOError:
                return
            self.tap_of_address[frame[6:12]] = tap
            if random.random() >= self.loss:
                self.under_way.append((due, tap, frame))

    def send_due(self) -> float | None:
        """Returns the seconds until the next frame is due."""
        now = time.monotonic()
        while self.under_way and self.under_way[0][0] <= now:
            _, origin, frame = self.under_way.popleft()
            known = self.tap_of_address.get(frame[:6])
            for tap in self.taps if known is None else [known]:
                try:
                    if tap != origin:
                        os.write(tap, frame)
                except OSError:
                    pass  # The port is not up yet.
        return self.under_way[0][0] - now if self.under_way else None


def main() -> None:
    taps = [make_tap(name) for name in sys.argv[3:]]
    switch = Switch(float(sys.argv[1]), float(sys.argv[2]) / 100, taps)
    print("ready", flush=True)
    while True:
        readable, _, _ = select.select([0, *taps], [], [], switch.send_due())
        if 0 in readable:
            return
        for tap in readable:
            switch.receive(tap)


main()
