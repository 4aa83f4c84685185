"""Runs the commands of a parsed Raft scenario on real replicas, in virtual time, and checks Raft's safety."""

from collections import deque
from itertools import permutations

from node.storage.in_memory import MemoryStore
from replication.log.marks import mark_lost_tail, mark_rebuilding
from replication.membership import ChangeKind, MembershipChange
from replication.messages import LogEntry, Message
from replication.outcomes import ProposalOutcome
from replication.raft.leader import Leader
from runtime.plurals import listed
from runtime.spelling import did_you_mean
from simulation.raft.describe import describe_entry, describe_logs, describe_message, is_routine
from simulation.raft.grammar import ScenarioError
from simulation.raft.node import GROUP, Node
from simulation.raft.script import FILE_BYTES_MAX, FOUNDERS, SETUP_MS, TIME_MS_MAX, Script, time_limit_error
from simulation.scripted.lone import SETTINGS

WAIT_MS_MAX = 10_000
CHANGES = {"add": ChangeKind.ADD_LEARNER, "promote": ChangeKind.PROMOTE, "remove": ChangeKind.REMOVE}
_UNSAFE_HINT = "Raft cannot prevent this if disks lose synced writes; otherwise, report this scenario as a bug"


class Player:
    """A group of replicas on a network in which every message takes 1 ms."""

    def __init__(self) -> None:
        self.now_ms, self.settings = 0, SETTINGS
        self.nodes: dict[str, Node] = {}
        self.killed: dict[str, MemoryStore] = {}
        self.cut: set[tuple[str, str]] = set()
        self.in_flight: deque[tuple[int, str, str, Message]] = deque()
        # The lines played so far, each followed by its output.
        self.trace: list[str] = []
        # The output of the current command.
        self.output: list[str] = []
        self.event_kinds: set[str] = set()
        self.outcomes: dict[str, str] = {}
        self.leaders: dict[int, str] = {}
        self.committed: dict[int, LogEntry] = {}

    def play(self, script: Script) -> None:
        """Run the commands, and add them and their output to `trace`. Raises ScenarioError at the first that fails."""
        self.settings, trace_bytes = script.settings, 0
        for line in script.lines:
            self.output = []
            try:
                self.execute(line.words)
                if line.mode:
                    self.output = [text for text in self.output if line.mode == "briefly" and " -> " not in text]
                trace_bytes += sum(len(text.encode()) + 1 for text in (line.text, *self.output))
                if trace_bytes > FILE_BYTES_MAX:
                    self.output = []
                    cause = f"the trace is larger than {FILE_BYTES_MAX >> 20} MiB"
                    raise ScenarioError(cause, "put `briefly` or `quietly` before commands with much output")
            except ScenarioError as error:
                error.line = line.number
                raise
            except Exception as error:
                raise ScenarioError(f"a replica stopped: {error!r}", _UNSAFE_HINT, line.number) from error
            finally:
                self.trace += [line.text, *self.output]

    def execute(self, words: list[str]) -> None:
        match words:
            case [] | ["set", _, _]:
                pass
            case ["setup"]:
                self.change_cluster(["start", *FOUNDERS])
                self.run(SETUP_MS)
                if self.leading() != {"n1": 1}:
                    cause = f"with these settings, n1 does not win term 1 within {SETUP_MS} ms"
                    raise ScenarioError(cause, "use `start n1 n2 n3` and `run until became the leader` instead")
                self.output = []
            case ["run", "until", *text]:
                self.run_until(" ".join(text))
            case ["run", duration, "ms"]:
                self.run(int(duration))
            case ["logs"]:
                self.output += describe_logs({name: node.replica for name, node in self.nodes.items()})
            case ["expect", *expectation]:
                if actual := self.contradiction(expectation):
                    hint = "correct the expectation, or give Raft more time with `run` before it"
                    raise ScenarioError(f'"{" ".join(words)}" failed: {actual}', hint)
            case [name, *command] if name in self.nodes:
                self.execute_on(self.nodes[name], command)
                self.turn(self.nodes[name])
            case _:
                self.change_cluster(words)

    def run(self, duration_ms: int) -> None:
        end_ms = self.now_ms + duration_ms
        while self.now_ms < end_ms:
            self.step()

    def run_until(self, wanted: str) -> None:
        end_ms, searched = self.now_ms + WAIT_MS_MAX, 0
        while not any(wanted in line for line in self.output[searched:]):
            if self.now_ms >= end_ms:
                similar = did_you_mean(wanted, {line.split(maxsplit=1)[1] for line in self.output})
                cause = f'"{wanted}" did not happen within {WAIT_MS_MAX:,} ms{similar}'
                raise ScenarioError(cause, "use text from a line that this command prints, without quotes")
            searched = len(self.output)
            self.step()

    def change_cluster(self, words: list[str]) -> None:
        match words:
            case ["start", *names]:
                for name in names:
                    store = self.killed.pop(name, None) or MemoryStore()
                    self.nodes[name] = Node(name, store, self.settings, lambda: 1000 + self.now_ms / 1000)
                    self.reconnect({link for link in permutations(self.nodes, 2) if name in link} - self.cut)
                    self.turn(self.nodes[name])
            case ["kill", *names]:
                self.killed |= {name: self.nodes.pop(name).store.crash() for name in names}
                self.in_flight = deque(sent for sent in self.in_flight if {*sent[1:3]}.isdisjoint(names))
                for node in self.nodes.values():
                    for name in [name for name in names if (name, node.name) not in self.cut]:
                        node.replica.peer_disconnected(name)
                        node.replica.peer_lost(name)
                    self.turn(node)
            case ["wipe", name]:
                self.killed[name] = MemoryStore()
                mark_rebuilding(self.killed[name], [GROUP], nonce=self.now_ms)
                self.killed[name].write_batch()
            case ["mark-lost-tail", *names]:
                for name in names:
                    mark_lost_tail(self.killed[name], [GROUP], [GROUP], nonce=self.now_ms)
                    self.killed[name].write_batch()
            case ["cut", name, "from", *peers]:
                self.cut |= {link for peer in peers for link in permutations((name, peer), 2)}
            case ["heal"]:
                self.reconnect(self.cut & set(permutations(self.nodes, 2)))
                self.cut.clear()
                for node in self.nodes.values():
                    self.turn(node)

    def execute_on(self, node: Node, words: list[str]) -> None:
        replica = node.replica
        match words:
            case ["write", *values]:
                for value in values:

                    def ended(outcome: ProposalOutcome, _: object, value: str = value) -> None:
                        self.outcomes[value] = outcome.name.lower()

                    self.outcomes[value] = "pending" if replica.propose(value.encode(), ended) else "refused"
            case ["timeout"]:
                replica.engine.set_election_deadline(0.0)
            case ["disk", "works" | "stalls" | "lies" as behavior]:
                node.disk = behavior
            case ["compact"]:
                replica.drop_entries(replica.applied_index)
            case ["drain"]:
                replica.election.refuse_transfers()
            case ["check", target]:
                self.leader_on(node).check_transfer(target, is_optional=False)
            case ["transfer", target]:
                if not self.leader_on(node).transfer(target, "an operator requested it"):
                    cause = (
                        f"{node.name} cannot hand over to {target}, which must be a connected voter with the whole log"
                    )
                    raise ScenarioError(cause, "let it catch up first, as with `run 200 ms`")
            case ["query", target]:
                replica.members.query_membership([target])
            case ["add" | "remove", _] | ["promote", _, "replacing", _]:
                change = MembershipChange(CHANGES[words[0]], *words[1::2])
                if refusal := replica.change_membership(change, lambda *_: None):
                    self.output.append(self.line(f"(refused: {refusal})"))

    def leader_on(self, node: Node) -> Leader:
        if node.replica.leader is None:
            cause = f"{node.name} is not the leader: {self.describe_leaders()}"
            raise ScenarioError(cause, "give this command to the leader, or wait with `run until became the leader`")
        return node.replica.leader

    def leading(self) -> dict[str, int]:
        """Return the term of each replica that believes that it leads."""
        return {name: node.replica.term for name, node in sorted(self.nodes.items()) if node.replica.is_leader}

    def describe_leaders(self) -> str:
        return listed([f"{name} leads term {term}" for name, term in self.leading().items()]) or "no replica leads"

    def contradiction(self, words: list[str]) -> str | None:
        """Describe the actual state if it differs from the expectation."""
        match words:
            case ["leader", name, "of", "term", term] if self.leading() != {name: int(term)}:
                return self.describe_leaders()
            case ["write", value, "is", outcome] if self.outcomes[value] != outcome:
                return f"the write is {self.outcomes[value]}"
            case [name, "is", role, "in", "term", term] if name in self.nodes:
                status = self.nodes[name].replica.status()
                if (status.role, status.term) != (role, int(term)):
                    return f"{name} is {status.role} in term {status.term}"
            case ["voters", *voters]:
                for name in voters:
                    if (membership := self.nodes[name].replica.membership).voters != tuple(sorted(voters)):
                        return f"according to {name}, {membership.describe()}"
            case ["all", "applied", *values]:
                ends = {}
                for name, node in sorted(self.nodes.items()):
                    if (applied := [value.decode() for value in node.machine.applied]) != values:
                        return f"{name} has applied {' '.join(applied) or 'nothing'}"
                    ends[name] = f"{node.replica.journal.last_index}/{node.replica.journal.last_term}"
                if len(set(ends.values())) != 1:
                    return listed([f"{name}'s log ends at {end}" for name, end in ends.items()]) or "no node is running"
        return None

    def reconnect(self, links: set[tuple[str, str]]) -> None:
        self.in_flight = deque(sent for sent in self.in_flight if sent[1:3] not in links)
        for name, peer in sorted(links):
            self.nodes[name].replica.peer_connected(peer)

    def step(self) -> None:
        """Deliver one message. If none is due, advance the clock by 1 ms and run the timers."""
        if self.in_flight and self.in_flight[0][0] <= self.now_ms:
            self.deliver(*self.in_flight.popleft()[1:])
            return
        if self.now_ms >= TIME_MS_MAX:
            raise time_limit_error()
        self.now_ms += 1
        for node in self.nodes.values():
            if node.replica.next_event_at() < node.replica.parts.monotonic():
                self.turn(node)

    def deliver(self, sender: str, target: str, message: Message) -> None:
        node, position, is_lost = self.nodes[target], len(self.output), (sender, target) in self.cut
        is_shown = not is_routine(message)
        if not is_lost:
            acknowledged = node.replica.status().match_index
            node.replica.receive(sender, message)
            is_shown |= not all(map(is_routine, self.turn(node)))
            is_shown |= len(self.output) > position or node.replica.status().match_index != acknowledged
        if is_shown:
            text = f"    {sender} -> {target} {describe_message(message)}{' (lost)' if is_lost else ''}"
            self.output.insert(position, self.line(text))

    def turn(self, node: Node) -> list[Message]:
        """Give the node a turn, print its new events, and check Raft's safety. Returns the messages that it sent."""
        replica, commit_index = node.replica, node.replica.commit_index
        node.turn()
        for event in node.take_events():
            self.event_kinds.add(event.kind)
            self.output.append(self.line(f"{node.name} {event.text}"))
        if replica.is_leader:
            if (first := self.leaders.setdefault(replica.term, node.name)) != node.name:
                raise ScenarioError(f"both {first} and {node.name} became leaders of term {replica.term}", _UNSAFE_HINT)
            if replica.commit_index > commit_index:
                self.output.append(self.line(f"({node.name} committed up to entry {replica.commit_index})"))
        for entry in replica.journal.entries[1:]:
            if entry.index <= replica.commit_index and self.committed.setdefault(entry.index, entry) != entry:
                old, new = describe_entry(self.committed[entry.index]), describe_entry(entry)
                raise ScenarioError(f"{node.name} replaced the committed entry {old} with {new}", _UNSAFE_HINT)
        node.outbox.sort(key=lambda addressed: addressed[0])
        sent, node.outbox = [(target, message) for target, message in node.outbox if target in self.nodes], []
        self.in_flight += [(self.now_ms + 1, node.name, target, message) for target, message in sent]
        return [message for _, message in sent]

    def line(self, text: str) -> str:
        return f"{self.now_ms / 1000:9.3f}  {text}"
