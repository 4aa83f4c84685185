"""The grammar of ConditionExpression, FilterExpression and KeyConditionExpression.

Precedence, highest first: comparisons, BETWEEN, IN and functions; NOT; AND; OR. Open parentheses are tracked in a list
rather than by recursion, because a 4 KB expression can open 4,000 of them.
"""

from typing import ClassVar

from dynamo.expressions.error_texts import function_misused
from dynamo.expressions.lexer import TokenKind
from dynamo.expressions.nodes import (
    And,
    Between,
    Call,
    CheckedUnit,
    Comparison,
    ConditionNode,
    In,
    Not,
    Operand,
    Or,
    SimpleCondition,
)
from dynamo.expressions.parser import (
    CONDITION_FUNCTIONS,
    FUNCTION_NAME,
    FUNCTION_PLACE,
    IN_OPERANDS,
    INDEX,
    NESTING,
    PARENTHESES,
    RESERVED,
    UPDATE_FUNCTIONS,
    Parser,
)
from dynamo.limits import EXPRESSION_IN_OPERANDS_MAX

COMPARATORS = frozenset({"=", "<>", "<", "<=", ">", ">="})


class _Level:
    """The parse state of one level of parentheses: an OR of ANDs, plus the NOTs before the next term."""

    __slots__ = ("alternatives", "group_only", "negated", "prefixed", "terms")

    def __init__(self) -> None:
        self.alternatives: list[ConditionNode] = []
        self.terms: list[ConditionNode] = []
        # Whether an odd number of NOTs precedes the next term.
        self.negated = False
        # Whether any NOT precedes the next term.
        self.prefixed = False
        # Whether the level holds only one parenthesised term, which makes its own parentheses redundant.
        self.group_only = False

    def is_empty(self) -> bool:
        return not (self.alternatives or self.terms or self.prefixed)

    def add(self, node: ConditionNode, *, grouped: bool) -> None:
        self.group_only = grouped and self.is_empty()
        self.terms.append(negation(node) if self.negated else node)
        self.negated = self.prefixed = False

    def end_alternative(self) -> None:
        """Handle an OR by turning the terms read so far into one alternative."""
        self.alternatives.append(_joined(And, self.terms))
        self.terms = []

    def finish(self) -> ConditionNode:
        self.end_alternative()
        return _joined(Or, self.alternatives)


class ConditionParser(Parser):
    """Parses one condition. `parse` returns the tree, and `units` then lists its simple conditions in source order."""

    keywords: ClassVar[frozenset[str]] = frozenset({"AND", "OR", "NOT", "BETWEEN", "IN"})
    error_order: ClassVar[tuple[str, ...]] = (
        PARENTHESES,
        FUNCTION_NAME,
        FUNCTION_PLACE,
        RESERVED,
        INDEX,
        NESTING,
        IN_OPERANDS,
    )
    nestable_functions: ClassVar[frozenset[str]] = frozenset({"size"})
    continues_grouped_paths: ClassVar[bool] = True

    def __init__(self, text: str, parameter: str) -> None:
        super().__init__(text, parameter)
        self.units: list[CheckedUnit] = []
        # Whether a NOT was read. The tree does not show this, because two NOTs cancel out.
        self.negates = False
        self._placeholders_taken = 0
        self._calls_taken = 0

    def parse(self) -> ConditionNode:
        """Return the syntax tree. Raises ValidationException if the text is not a valid condition."""
        level = _Level()
        outer: list[_Level] = []
        while True:
            if self.take_keyword("NOT"):
                self.count_operator()
                self.negates = True
                level.negated = not level.negated
                level.prefixed = True
            elif self.take("("):
                outer.append(level)
                level = _Level()
            else:
                level = self._close_levels(self.operand(), level, outer)
                if self.take_keyword("AND"):
                    self.count_operator()
                elif self.take_keyword("OR"):
                    self.count_operator()
                    level.end_alternative()
                elif self.at_end() and not outer:
                    self.raise_deferred_error()
                    return level.finish()
                else:
                    self.fail()

    def check_function(self, function: str) -> None:
        if function in UPDATE_FUNCTIONS:
            self.defer_error(
                FUNCTION_NAME, f"The function is not allowed in a condition expression; function: {function}"
            )
        elif function not in CONDITION_FUNCTIONS:
            self.defer_error(FUNCTION_NAME, f"Invalid function name; function: {function}")

    def _close_levels(self, operand: Operand, level: _Level, outer: list[_Level]) -> _Level:
        """Parse a condition starting at `operand`, plus any closing parentheses. Return the innermost open level.

        Parentheses may also enclose a bare operand, as in `(a) = b`. The comparison then continues after them.
        """
        grouped = False
        node: ConditionNode
        while True:
            compared = self._comparison(operand)
            if compared is not None:
                node, grouped = compared, False
                break
            if outer and level.is_empty() and self.take(")"):
                if grouped:
                    self.defer_parentheses_error()
                level = outer.pop()
                continued = self.grouped(operand)
                grouped = continued is operand
                operand = continued
                continue
            if not isinstance(operand, Call):
                self.fail()
            node = self._completed(operand)
            break
        while True:
            level.add(node, grouped=grouped)
            if not (outer and self.take(")")):
                return level
            if level.group_only:
                self.defer_parentheses_error()
            node = level.finish()
            level = outer.pop()
            grouped = True

    def _comparison(self, left: Operand) -> SimpleCondition | None:
        """Parse the rest of a comparison, BETWEEN or IN that starts with `left`. Return None if no operator follows."""
        token = self.peek()
        node: SimpleCondition
        if token.kind is TokenKind.SYMBOL and token.text in COMPARATORS:
            self.advance()
            self.count_operator()
            node = Comparison(token.text, left, self.operand())
            operands: tuple[Operand, ...] = (node.left, node.right)
        elif self.take_keyword("BETWEEN"):
            self.count_operator()
            low = self.operand()
            if not self.take_keyword("AND"):
                self.fail()
            node = Between(left, low, self.operand())
            operands = (left, low, node.high)
        elif self.take_keyword("IN"):
            self.count_operator()
            node = In(left, self._candidates())
            operands = (left, *node.candidates)
        else:
            return None
        for operand in operands:
            if isinstance(operand, Call) and operand.function != "size":
                self.defer_error(FUNCTION_PLACE, function_misused(operand.function))
        self._take_unit(node)
        return node

    def _candidates(self) -> tuple[Operand, ...]:
        self.expect("(")
        candidates = [self.operand()]
        while self.take(","):
            candidates.append(self.operand())
        self.expect(")")
        if len(candidates) > EXPRESSION_IN_OPERANDS_MAX:
            self.defer_error(
                IN_OPERANDS,
                f"The IN operator is provided with too many operands; number of operands: {len(candidates)}",
            )
        return tuple(candidates)

    def _completed(self, call: Call) -> Call:
        if call.function == "size":
            self.defer_error(FUNCTION_PLACE, function_misused(call.function))
        self._take_unit(call)
        return call

    def _take_unit(self, node: SimpleCondition) -> None:
        """Record a simple condition, with the placeholders and calls read since the previous one."""
        self.units.append(
            CheckedUnit(
                node,
                tuple(self.placeholders[self._placeholders_taken :]),
                tuple(self.calls[self._calls_taken :]),
            )
        )
        self._placeholders_taken = len(self.placeholders)
        self._calls_taken = len(self.calls)


def negation(node: ConditionNode) -> ConditionNode:
    """Negate `node`. Two NOTs cancel out, so a chain of them does not deepen the tree."""
    return node.part if isinstance(node, Not) else Not(node)


def _joined(kind: type[And] | type[Or], parts: list[ConditionNode]) -> ConditionNode:
    """Join `parts` with AND or OR. Nested nodes of the same kind are merged, which keeps the tree flat."""
    if len(parts) == 1:
        return parts[0]
    flat: list[ConditionNode] = []
    for part in parts:
        if isinstance(part, kind):
            flat.extend(part.parts)
        else:
            flat.append(part)
    return kind(tuple(flat))
