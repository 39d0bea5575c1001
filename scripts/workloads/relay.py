#!/usr/bin/python3 -B
"""Passes TCP connections on between ports of loopback, and delays and counts the bytes in both directions."""

import argparse
import asyncio
import selectors
from contextlib import suppress

CHUNK_BYTES_MAX = 1 << 16
# Beyond that the sender waits, as it does for a link's window.
CHUNKS_MAX = 1024


class Meter:
    def __init__(self) -> None:
        self.bytes = 0

    def answer(self, _: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        caller.write(str(self.bytes).encode())
        caller.close()


async def pipe(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float, meter: Meter) -> None:
    loop = asyncio.get_running_loop()
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_MAX)

    async def read() -> None:
        with suppress(ConnectionError):
            while chunk := await source.read(CHUNK_BYTES_MAX):
                meter.bytes += len(chunk)
                await chunks.put((loop.time() + delay, chunk))
        await chunks.put((loop.time() + delay, b""))

    reader = asyncio.create_task(read())
    with suppress(ConnectionError):
        while True:
            due, chunk = await chunks.get()
            await asyncio.sleep(due - loop.time())
            if not chunk:
                break
            sink.write(chunk)
            await sink.drain()
    reader.cancel()
    sink.close()


async def serve(port: int, target: int, delay: float, meter_port: int) -> None:
    meter = Meter()

    async def connect(requests: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        try:
            answers, callee = await asyncio.open_connection("127.0.0.1", target)
        except ConnectionError:
            caller.close()
            return
        await asyncio.gather(pipe(requests, callee, delay, meter), pipe(answers, caller, delay, meter))

    await asyncio.start_server(meter.answer, "127.0.0.1", meter_port)
    await (await asyncio.start_server(connect, "127.0.0.1", port)).serve_forever()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("target", type=int)
    parser.add_argument("delay", type=float, help="one way, in seconds")
    parser.add_argument("meter_port", type=int, help="answers each connection with the count of bytes so far")
    arguments = parser.parse_args()
    # epoll would round each delay up to a millisecond.
    loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
    loop.run_until_complete(serve(arguments.port, arguments.target, arguments.delay, arguments.meter_port))


if __name__ == "__main__":
    main()
