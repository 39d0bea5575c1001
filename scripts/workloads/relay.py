#!/usr/bin/python3 -B
"""Passes TCP connections on between ports of loopback, and delays the bytes in both directions."""

import argparse
import asyncio
import selectors
from contextlib import suppress

CHUNK_BYTES_MAX = 1 << 16
# Beyond that the sender waits, as it does for a link's window.
CHUNKS_MAX = 1024


async def pipe(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
    loop = asyncio.get_running_loop()
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_MAX)

    async def read() -> None:
        with suppress(ConnectionError):
            while chunk := await source.read(CHUNK_BYTES_MAX):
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


async def serve(port: int, target: int, delay: float) -> None:
    async def connect(requests: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        try:
            answers, callee = await asyncio.open_connection("127.0.0.1", target)
        except ConnectionError:
            caller.close()
            return
        await asyncio.gather(pipe(requests, callee, delay), pipe(answers, caller, delay))

    await (await asyncio.start_server(connect, "127.0.0.1", port)).serve_forever()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("target", type=int)
    parser.add_argument("delay", type=float, help="one way, in seconds")
    arguments = parser.parse_args()
    # epoll would round each delay up to a millisecond.
    loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
    loop.run_until_complete(serve(arguments.port, arguments.target, arguments.delay))


if __name__ == "__main__":
    main()
