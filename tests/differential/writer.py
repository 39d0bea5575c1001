"""Sends the writes between statements to both servers, and remembers them for a report."""

from random import Random

from compare import ATTEMPTS_MAX, SERIALIZATION_FAILURE, Difference
from session import ServerError, Session


class Writer:
    def __init__(self, reference: Session, nodes: list[Session]) -> None:
        self.reference = reference
        self.nodes = nodes
        self.node = nodes[0]
        # All that was sent for this seed, up to the end of the last transaction.
        self.history: list[str] = []
        # The statements of the open transaction.
        self.open: list[str] = []
        self.count = 0

    def send(self, sql: str, random: Random) -> Difference | None:
        """Each transaction goes to a random node."""
        if not self.open:
            self.node = random.choice(self.nodes)
        expected = self.reference.execute(sql).command_status or b""
        try:
            actual = self.send_to_shanghai(sql)
        except ServerError as error:
            return Difference(error.state, error.message)
        self.open.append(sql)
        if self.open[0] != "BEGIN" or sql in ("COMMIT", "ROLLBACK"):
            self.history += self.open
            self.open = []
        self.count += sql not in ("BEGIN", "COMMIT", "ROLLBACK")
        if actual != expected:
            return Difference("tag", f"PostgreSQL {expected.decode()}, Shanghai {actual.decode()}")
        return None

    def send_to_shanghai(self, sql: str) -> bytes:
        """Returns the command tag. Repeats a transaction that lost its locks when a leader moved."""
        earlier: list[str] = []
        for _ in range(ATTEMPTS_MAX):
            try:
                for statement in earlier:
                    self.node.execute(statement)
                return self.node.execute(sql).command_status or b""
            except ServerError as error:
                if error.state != SERIALIZATION_FAILURE:
                    raise
                self.node.roll_back()
                earlier = self.open
        raise ServerError(SERIALIZATION_FAILURE, f"in each of {ATTEMPTS_MAX} attempts")

    def reset(self) -> None:
        """Rolls back the open transaction, and forgets the history."""
        self.reference.roll_back()
        self.node.roll_back()
        self.history, self.open = [], []
