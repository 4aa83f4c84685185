"""The grammars of UpdateExpression and ProjectionExpression.

An update has SET, REMOVE, ADD and DELETE sections, each at most once and in any order. A projection is a list of paths.
"""

from typing import ClassVar

from dynamo.expressions.error_texts import function_misused
from dynamo.expressions.nodes import (
    AddAction,
    Arithmetic,
    Call,
    DeleteAction,
    Operand,
    Path,
    RemoveAction,
    SetAction,
    UpdateAction,
)
from dynamo.expressions.parser import (
    CONDITION_FUNCTIONS,
    FUNCTION_NAME,
    FUNCTION_PLACE,
    INDEX,
    NESTING,
    PARENTHESES,
    RESERVED,
    SECTION,
    UPDATE_FUNCTIONS,
    Parser,
)


class UpdateParser(Parser):
    keywords: ClassVar[frozenset[str]] = frozenset({"SET", "REMOVE", "ADD", "DELETE"})
    error_order: ClassVar[tuple[str, ...]] = (
        PARENTHESES,
        RESERVED,
        FUNCTION_NAME,
        FUNCTION_PLACE,
        SECTION,
        INDEX,
        NESTING,
    )
    nestable_functions: ClassVar[frozenset[str]] = frozenset({"if_not_exists"})

    def parse(self) -> tuple[UpdateAction, ...]:
        """Return the actions in source order. Raises ValidationException if the text is not a valid update."""
        actions: list[UpdateAction] = []
        seen: set[str] = set()
        while not (self.at_end() and seen):
            section = self.keyword()
            if not section:
                self.fail()
            self.advance()
            if section in seen:
                self.defer_error(SECTION, f'The "{section}" section can only be used once in an update expression;')
            seen.add(section)
            actions.append(self._action(section))
            while self.take(","):
                actions.append(self._action(section))
        self.raise_deferred_error()
        return tuple(actions)

    def check_function(self, function: str) -> None:
        if function in CONDITION_FUNCTIONS:
            self.defer_error(
                FUNCTION_NAME, f"The function is not allowed in an update expression; function: {function}"
            )
        elif function not in UPDATE_FUNCTIONS:
            self.defer_error(FUNCTION_NAME, f"Invalid function name; function: {function}")

    def _action(self, section: str) -> UpdateAction:
        path = self.path()
        if section == "SET":
            self.expect("=")
            return SetAction(path, self._set_value())
        if section == "REMOVE":
            return RemoveAction(path)
        if section == "ADD":
            return AddAction(path, self.value())
        return DeleteAction(path, self.value())

    def _set_value(self) -> Operand | Arithmetic:
        """Parse the right-hand side of SET: an operand, a sum or a difference, optionally in parentheses."""
        unclosed = 0
        while self.take("("):
            unclosed += 1
        left = self.operand()
        # Parentheses that close here enclose the left operand. The remaining ones enclose the arithmetic.
        unclosed -= self._closing(unclosed)
        if not (self.next_is("+") or self.next_is("-")):
            if unclosed:
                self.fail()
            return left
        operator = self.advance().text
        self.count_operator()
        node = Arithmetic(operator, left, self.operand())
        for operand in (node.left, node.right):
            if isinstance(operand, Call) and operand.function not in self.nestable_functions:
                self.defer_error(FUNCTION_PLACE, function_misused(operand.function))
        if self._closing(unclosed) < unclosed:
            self.fail()
        return node

    def _closing(self, unclosed: int) -> int:
        """Consume up to `unclosed` closing parentheses, and return how many were consumed."""
        closed = 0
        while closed < unclosed and self.take(")"):
            closed += 1
        if closed > 1:
            self.defer_parentheses_error()
        return closed


class ProjectionParser(Parser):
    error_order: ClassVar[tuple[str, ...]] = (RESERVED, INDEX, NESTING)

    def parse(self) -> tuple[Path, ...]:
        """Return the paths in source order. Raises ValidationException if the text is not a valid projection."""
        paths = [self.path()]
        while self.take(","):
            paths.append(self.path())
        if not self.at_end():
            self.fail()
        self.raise_deferred_error()
        return tuple(paths)
