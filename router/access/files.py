"""The access file and the endpoint policies of a router, reloaded when they change.

Invariant: a file that cannot be read or parsed changes nothing. The last good version stays in force.
"""

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from access.accounts import Accounts, load_accounts
from access.policy import Policy, load_policy, warnings_of
from router.access.policy_warnings import log_policy_warning
from runtime.files import read_limited
from runtime.logs import get_logger
from topology.settings.security import PrivateLink
from topology.settings.yaml_lines import InvalidFile

log = get_logger()


POLL_INTERVAL_S: Final = 0.4


class UnusableFile(Exception):
    """A file is unreadable or invalid. The message names the file, the cause and, if there is one, the line."""


class WatchedFile[T]:
    """The parsed content of one file. The constructor raises UnusableFile."""

    def __init__(self, path: Path, parse: Callable[[bytes, str], T]) -> None:
        self.path = path
        self.problem = ""
        self._parse = parse
        self._previous = self._handled = self._read()
        self.value = self._parsed(self._handled)

    def _read(self) -> bytes | str:
        """Return the file's content as bytes, or an error message as a string."""
        try:
            return read_limited(self.path)
        except OSError as error:
            return f"cannot read {self.path}: {error.strerror}"

    def _parsed(self, content: bytes | str) -> T:
        if isinstance(content, str):
            raise UnusableFile(content)
        try:
            return self._parse(content, str(self.path))
        except InvalidFile as error:
            raise UnusableFile(str(error)) from None
        except Exception as error:
            # A parser bug must not stop the router. Omit the exception's message, which could quote a secret.
            raise UnusableFile(f"cannot parse {self.path}: {type(error).__name__}") from None

    def poll(self) -> bool:
        """Read the file, and return whether `value` has changed. Blocks."""
        previous, self._previous = self._previous, self._read()
        # A half-written file can be valid and lack its last Deny, so two polls must see the same content.
        if self._previous != previous or previous == self._handled:
            return False
        self._handled = previous
        try:
            self.value, self.problem = self._parsed(previous), ""
        except UnusableFile as error:
            self.problem = str(error)
            log.error("access_file_refused", file=str(self.path), reason=self.problem)
            return False
        log.info("access_file_reloaded", file=str(self.path))
        return True


def _accounts(content: bytes, source: str) -> Accounts:
    accounts = load_accounts(content, source)
    for policy in accounts.policies:
        log_policy_warning(policy.warning())
    return accounts


def _endpoint_policy(content: bytes, source: str) -> Policy:
    policy = load_policy(content, "endpoint", source)
    log_policy_warning(policy.warning())
    return policy


class AccessFiles:
    """The access file and the endpoint policy files of the private links. The constructor raises UnusableFile."""

    def __init__(self, access_file: str, links: Iterable[PrivateLink] = ()) -> None:
        self._accounts = WatchedFile(Path(access_file).expanduser(), _accounts)
        self._policies = {
            link.name: WatchedFile(Path(link.policy_file).expanduser(), _endpoint_policy)
            for link in links
            if link.policy_file
        }
        self._files: list[WatchedFile[Accounts] | WatchedFile[Policy]] = [self._accounts, *self._policies.values()]
        # Called on the event loop after each change.
        self.listeners: list[Callable[[], None]] = []

    @property
    def accounts(self) -> Accounts:
        return self._accounts.value

    @property
    def problem(self) -> str:
        """The errors that prevent the files on disk from taking effect, or "" if there are none."""
        return "\n".join(file.problem for file in self._files if file.problem)

    @property
    def warnings(self) -> list[str]:
        return warnings_of((*self.accounts.policies, *(file.value for file in self._policies.values())))

    def endpoint_policy(self, link_name: str) -> Policy | None:
        file = self._policies.get(link_name)
        return None if file is None else file.value

    def changed(self) -> None:
        """Notify the listeners, so that they drop what they have derived from the files."""
        for listener in self.listeners:
            listener()

    def poll(self) -> bool:
        """Read all files, and return whether one has changed. Blocks."""
        return any([file.poll() for file in self._files])  # noqa: C419 - every file must be read

    async def watch(self) -> None:
        """Reload changed files until cancelled."""
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            if await asyncio.to_thread(self.poll):
                self.changed()
