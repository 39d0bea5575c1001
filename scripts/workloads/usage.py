"""The processor time and the memory of a process on this machine."""

import re
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

# Of a core. A node that uses more without a client is still compacting or catching up.
IDLE_SHARE_MAX = 0.1


def cpu_seconds(pid: int) -> float:
    """Of all its threads. The clock's id is what clock_getcpuclockid(3) gives on Linux."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_seconds_during(pids: Sequence[int], work: Callable[[], object]) -> list[float]:
    before = [cpu_seconds(pid) for pid in pids]
    work()
    return [cpu_seconds(pid) - earlier for pid, earlier in zip(pids, before, strict=True)]


def become_idle(pids: Sequence[int], seconds_max: int) -> bool:
    """Waits for a second in which all of these processes are idle."""
    return any(max(cpu_seconds_during(pids, lambda: time.sleep(1))) <= IDLE_SHARE_MAX for _ in range(seconds_max))


def megabytes(pid: int, field: str = "VmRSS", file: str = "status") -> float:
    """A field of proc_pid_status(5): VmHWM is the peak of VmRSS, and RssAnon leaves out the pages of files."""
    return int(re.findall(rf"^{field}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)[0]) / 1024


def reset_peak(pid: int) -> None:
    Path(f"/proc/{pid}/clear_refs").write_text("5")


def family_megabytes(pid: int) -> float:
    """Of a process and its children. Memory that they share counts once."""
    total = 0.0
    for member in [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]:
        # A child may have ended.
        with suppress(FileNotFoundError, ProcessLookupError, IndexError):
            total += megabytes(member, "Pss", "smaps_rollup")
    return total
