"""The commands of a Raft scenario, and the errors for a line that is not one of them. Pure."""

import re
from dataclasses import fields

from replication.group import ReplicationSettings
from runtime.spelling import did_you_mean, expected_one_of

MODES = ("briefly", "quietly")
# Words in capitals are placeholders, `|` separates alternatives, and `...` stands for one or more words.
_FORMS = (
    "set SETTING VALUE",
    "setup",
    "run NUMBER ms",
    "run until TEXT...",
    "logs",
    "start|kill|mark-lost-tail NODE...",
    "wipe NODE",
    "cut NODE from NODE...",
    "heal",
    "NODE write VALUE...",
    "NODE timeout|compact|drain",
    "NODE disk works|stalls|lies",
    "NODE check|transfer|query|add|remove NODE",
    "NODE promote NODE replacing NODE",
    "expect leader NODE of term NUMBER",
    "expect NODE is leader|follower|candidate|learner|rebuilding|installing in term NUMBER",
    "expect write VALUE is committed|pending|refused|unknown",
    "expect voters NODE...",
    "expect all applied",
    "expect all applied VALUE...",
)
_PLACEHOLDERS = {
    "NODE": r"n[1-9]",
    "NUMBER": r"[0-9]+",
    "SETTING": "|".join(field.name for field in fields(ReplicationSettings)),
    "VALUE": r".+",
    "TEXT": r".+",
}
_NODE_VERBS = [verb for form in _FORMS if form.startswith("NODE ") for verb in form.split()[1].split("|")]
_LIKE_A_NODE = re.compile(r"(n|node)[-_]?\d+\W?", re.IGNORECASE)
_WORD_CHARACTERS_MAX = 64
_COMMANDS_HINT = "see the commands in tests/replication/scenarios/README.md"


class ScenarioError(Exception):
    """A mistake in a scenario, or a step that failed. `line` starts at 1, and is None for the file as a whole."""

    def __init__(self, cause: str, hint: str, line: int | None = None) -> None:
        super().__init__(cause)
        self.hint = hint
        self.line = line

    def describe(self, file: str) -> str:
        place = file if self.line is None else f"{file}:{self.line}"
        return f"{place}: {self}" if place else str(self)


class InvalidScenario(Exception):
    """The mistakes that were found before a scenario ran."""

    def __init__(self, errors: list[ScenarioError]) -> None:
        super().__init__(*errors)
        self.errors = errors


def check_command(words: list[str]) -> None:
    """Raise ScenarioError unless `words` are a command. The error is about the first word that fits no command."""
    forms = [form.split() for form in _FORMS]
    for position, word in enumerate(words):
        if len(word) > _WORD_CHARACTERS_MAX:
            raise ScenarioError(f"a word is longer than {_WORD_CHARACTERS_MAX} characters", _COMMANDS_HINT)
        fitting = [form for form in forms if _fits(word, _part(form, position))]
        if not fitting:
            raise _misfit(words, position, forms)
        forms = fitting
    if all(len(form) > len(words) for form in forms):
        raise ScenarioError(f'incomplete command "{" ".join(words)}"', _usage(forms))


def _part(form: list[str], position: int) -> str:
    """Return what `form` expects at a position, or "" after its end."""
    if position >= len(form) and not form[-1].endswith("..."):
        return ""
    return form[min(position, len(form) - 1)].removesuffix("...")


def _fits(word: str, part: str) -> bool:
    return re.fullmatch(_PLACEHOLDERS.get(part, part), word) is not None


def _usage(forms: list[list[str]]) -> str:
    return "use " + " or ".join(f"`{' '.join(form)}`" for form in forms)


def _misfit(words: list[str], position: int, forms: list[list[str]]) -> ScenarioError:
    word, parts = words[position], [_part(form, position) for form in forms]
    keywords = list(dict.fromkeys(keyword for part in parts if part.islower() for keyword in part.split("|")))
    if "NODE" in parts and (not keywords or _LIKE_A_NODE.fullmatch(word)):
        return ScenarioError(f'unknown node "{word}"', "name the nodes n1 to n9, and separate them with spaces")
    if position == 0 and word in _NODE_VERBS:
        return ScenarioError(f'"{word}" needs a node before it', f"put the node first, as in `n1 {word}`")
    if position == 0:
        return ScenarioError(f'unknown command "{word}"{did_you_mean(word, [*keywords, *MODES])}', _COMMANDS_HINT)
    if position == 1 and word in ("start", "kill", "wipe", "mark-lost-tail", "cut") and _fits(words[0], "NODE"):
        return ScenarioError(f'"{word}" needs the node after it', f"put the command first, as in `{word} {words[0]}`")
    if "NUMBER" in parts:
        cause = f'"{word}" is not a whole number{did_you_mean(word, keywords)}'
    elif parts == ["ms"]:
        cause = f'unknown unit "{word}"; times are in ms'
    elif parts == ["SETTING"]:
        cause = f'unknown setting "{word}"{expected_one_of(word, _PLACEHOLDERS["SETTING"].split("|"))}'
    elif keywords:
        cause = f'unknown word "{word}" after "{" ".join(words[:position])}"{expected_one_of(word, keywords)}'
    else:
        cause = f'unexpected "{word}" after the end of the command'
    return ScenarioError(cause, _usage(forms) if len(forms) <= 2 else _COMMANDS_HINT)
