"""The process `shanghai start --temporary --control`, and its protocol: one line of JSON answers each line of JSON."""

import atexit
import json
import os
import select
import subprocess
import tempfile
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

BINARY = Path(__file__).with_name("bin") / "shanghai"

# The binary answers within a minute, with an error at worst.
ANSWER_TIMEOUT_SECONDS = 120
EXIT_TIMEOUT_SECONDS = 20


class Error(Exception):
    """The cluster did not start, refused a request, or has ended."""


class Control:
    """Any thread may call any method. Requests take turns."""

    def __init__(self, arguments: Sequence[str]) -> None:
        self._lock = threading.RLock()
        # Why no more requests are taken.
        self._end: str | None = None
        # A pipe that nobody reads could fill up.
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 (closed by `close`)
        try:
            # In a session of its own, so that Ctrl-C in a debugger or a prompt leaves the cluster running.
            self._process = subprocess.Popen(
                [BINARY, "start", "--temporary", "--control", *arguments],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._stderr,
                start_new_session=True,
            )
        except OSError as error:
            self._stderr.close()
            raise Error(f"cannot run {BINARY}: {error.strerror}") from error
        assert self._process.stdin and self._process.stdout
        self._requests, self._answers = self._process.stdin, self._process.stdout
        atexit.register(self.close)
        self.greeting = self._exchange(b"")

    @property
    def is_closed(self) -> bool:
        return self._end is not None or self._process.poll() is not None

    def request(self, request: Mapping[str, object]) -> dict[str, Any]:
        answer = self._exchange(json.dumps(request).encode() + b"\n")
        if "error" in answer:
            raise Error(answer["error"])
        return answer

    def close(self) -> None:
        self._end = self._end or "the cluster is closed"
        # Closing stdin would not do: a forked child of this process may hold it open.
        self._process.terminate()
        self._wait()
        with self._lock:
            for file in (self._requests, self._answers, self._stderr):
                file.close()
        atexit.unregister(self.close)

    def _exchange(self, line: bytes) -> dict[str, Any]:
        with self._lock:
            if self._end:
                raise Error(self._end)
            try:
                while line:
                    line = line[self._requests.write(line) :]
                answer: dict[str, Any] = json.loads(self._read_line())
                return answer
            except (BrokenPipeError, EOFError):
                self._end = self._end or self._describe_exit()
            except TimeoutError:
                self._end = f"shanghai did not answer within {ANSWER_TIMEOUT_SECONDS} seconds"
                self._process.kill()
            except BaseException:
                # The next request would get this one's answer.
                self._end = "the cluster was closed, because a request to it was interrupted"
                self.close()
                raise
            self.close()
            raise Error(self._end)

    def _read_line(self) -> bytes:
        poll = select.poll()
        poll.register(self._answers, select.POLLIN)
        line = b""
        while not line.endswith(b"\n"):
            if not poll.poll(ANSWER_TIMEOUT_SECONDS * 1000):
                raise TimeoutError
            if not (part := os.read(self._answers.fileno(), 65536)):
                raise EOFError
            line += part
        return line

    def _wait(self) -> int:
        try:
            return self._process.wait(EXIT_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            return self._process.wait()

    def _describe_exit(self) -> str:
        status = self._wait()
        how = f"was ended by signal {-status}" if status < 0 else f"exited with status {status}"
        self._stderr.seek(0)
        return f"shanghai {how}\n{self._stderr.read().decode(errors='replace')}".strip()
