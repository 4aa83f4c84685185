# A stub, but not a .pyi file: mypyc compiles subclasses only of classes that it knows to be written in Python.
# mypy: disable-error-code="empty-body"

from typing import Any


class Transport:
    def __init__(self, syncObj: Any, selfNode: Any, otherNodes: Any) -> None: ...
