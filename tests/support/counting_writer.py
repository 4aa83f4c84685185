"""A client that keeps writing in the background while a test changes the cluster."""

import threading
from typing import Any

TABLE = "things"
ITEMS = 150
# Without a pause, the writer takes a whole core from the change that the test waits for.
PAUSE_S = 0.02


class Writer:
    """Puts ascending numbers under many keys, and records which writes were acknowledged.

    It writes every key once at full speed, and then pauses between writes.
    """

    def __init__(self, client: Any) -> None:
        self.acknowledged: dict[str, int] = {}
        self.failures: list[str] = []
        self._client = client
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="writer")

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        number = 0
        while not self._stopping.wait(PAUSE_S if number >= ITEMS else 0):
            number += 1
            key = str(number % ITEMS)
            try:
                self._client.put_item(TableName=TABLE, Item={"pk": {"S": key}, "n": {"N": str(number)}})
            except Exception as error:
                # The outcome is unknown, so the key is not checked unless a later write to it is acknowledged.
                self.failures.append(repr(error))
                self.acknowledged.pop(key, None)
            else:
                self.acknowledged[key] = number

    def check(self, client: Any) -> None:
        """Assert that a strong read of each key returns its acknowledged number or a later one."""
        lost = {}
        for key, number in self.acknowledged.items():
            item = client.get_item(TableName=TABLE, Key={"pk": {"S": key}}, ConsistentRead=True).get("Item")
            if item is None or int(item["n"]["N"]) < number:
                lost[key] = (number, item)
        assert not lost
