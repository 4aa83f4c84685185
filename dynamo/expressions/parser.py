"""The base parser of conditions, updates and projections: tokens, document paths, operands and function calls.

Invariants: open parentheses and calls are kept on explicit stacks, so no input can exhaust the Python stack. A syntax
error is raised immediately. Most other errors are deferred until the whole text has been parsed, and are then raised in
DynamoDB's order.
"""

from typing import ClassVar, NoReturn

from dynamo.expressions.error_texts import function_misused, invalid_expression
from dynamo.expressions.lexer import Token, TokenKind, syntax_error_detail, tokenize
from dynamo.expressions.nodes import Call, Operand, Path, PathElement, Value
from dynamo.expressions.reserved import is_reserved
from dynamo.limits import EXPRESSION_BYTES_MAX, EXPRESSION_OPERATORS_MAX, NESTING_LEVELS_MAX

CONDITION_FUNCTIONS = frozenset(
    {"attribute_exists", "attribute_not_exists", "attribute_type", "begins_with", "contains", "size"}
)
UPDATE_FUNCTIONS = frozenset({"if_not_exists", "list_append"})

# DynamoDB parses a list index as a signed 32-bit integer.
LIST_INDEX_MAX = 2**31 - 1
_LIST_INDEX_DIGITS_MAX = 10

_WHITE_SPACE = " \t\r\n"

# Kinds of error that are deferred until the whole text has been parsed.
PARENTHESES = "parentheses"
RESERVED = "reserved"
FUNCTION_NAME = "function name"
FUNCTION_PLACE = "function place"
SECTION = "section"
INDEX = "index"
NESTING = "nesting"
IN_OPERANDS = "in operands"


class _OpenCall:
    """A function call whose closing parenthesis has not been read yet."""

    __slots__ = ("arguments", "function")

    def __init__(self, function: str) -> None:
        self.function = function
        self.arguments: list[Operand] = []


class Parser:
    """The base class of the expression parsers. `parameter` is the request member that error messages name."""

    # The keywords of this grammar, in upper case. They cannot be used as names.
    keywords: ClassVar[frozenset[str]] = frozenset()
    # The order in which DynamoDB reports the kinds of deferred error.
    error_order: ClassVar[tuple[str, ...]] = ()
    # The functions that may be an argument of another function.
    nestable_functions: ClassVar[frozenset[str]] = frozenset()
    # Whether a path may continue after parentheses, as in `(a.b).c`. Conditions allow this, but updates do not.
    continues_grouped_paths: ClassVar[bool] = False

    def __init__(self, text: str, parameter: str) -> None:
        self.parameter = parameter
        if not text.strip(_WHITE_SPACE):
            raise invalid_expression(parameter, "The expression can not be empty;")
        if len(text.encode("utf-8", "surrogatepass")) > EXPRESSION_BYTES_MAX:
            raise invalid_expression(parameter, "Expression size has exceeded the maximum allowed size;")
        self._text = text
        self._tokens = tokenize(text)
        self._at = 0
        self._operators = 0
        self._deferred_errors: dict[str, str] = {}
        # Placeholders in source order and calls in closing order, for the checks that run per request.
        self.placeholders: list[str] = []
        self.calls: list[Call] = []

    # -- tokens

    def peek(self) -> Token:
        return self._tokens[self._at]

    def next_is(self, symbol: str) -> bool:
        token = self._tokens[self._at]
        return token.kind is TokenKind.SYMBOL and token.text == symbol

    def take(self, symbol: str) -> bool:
        """Consume the next token if it is `symbol`, and return whether it was."""
        if self.next_is(symbol):
            self._at += 1
            return True
        return False

    def expect(self, symbol: str) -> None:
        if not self.take(symbol):
            self.fail()

    def keyword(self) -> str:
        """Return the next token in upper case if it is a keyword of this grammar, or else ""."""
        token = self._tokens[self._at]
        if token.kind is TokenKind.IDENTIFIER:
            upper = token.text.upper()
            if upper in self.keywords:
                return upper
        return ""

    def take_keyword(self, keyword: str) -> bool:
        """Consume the next token if it is `keyword`, and return whether it was."""
        if self.keyword() == keyword:
            self._at += 1
            return True
        return False

    def advance(self) -> Token:
        token = self._tokens[self._at]
        self._at += 1
        return token

    def at_end(self) -> bool:
        return self._tokens[self._at].kind is TokenKind.END

    def fail(self) -> NoReturn:
        raise invalid_expression(self.parameter, syntax_error_detail(self._text, self._tokens, self._at))

    # -- deferred errors

    def defer_error(self, kind: str, detail: str) -> None:
        """Record an error to be raised after parsing. Only the first error of each kind is kept."""
        self._deferred_errors.setdefault(kind, detail)

    def raise_deferred_error(self) -> None:
        """Raise the deferred error that DynamoDB would report first, if any. Call this after parsing the whole text."""
        for kind in self.error_order:
            if kind in self._deferred_errors:
                raise invalid_expression(self.parameter, self._deferred_errors[kind])

    def count_operator(self) -> None:
        """Count an operator or a function, and raise if the expression has too many."""
        self._operators += 1
        if self._operators > EXPRESSION_OPERATORS_MAX:
            # DynamoDB was observed to report the first count above the limit, regardless of what follows.
            raise invalid_expression(
                self.parameter,
                f"The expression contains too many operators; operator count: {self._operators}",
            )

    # -- shared rules

    def path(self) -> Path:
        """Parse a document path, and check it for reserved words, index range and depth."""
        return self.path_from((self._path_name(),))

    def path_from(self, start: tuple[PathElement, ...]) -> Path:
        """Parse the rest of a document path whose first elements are `start`."""
        elements = list(start)
        while True:
            if self.take("."):
                elements.append(self._path_name())
            elif self.take("["):
                elements.append(self._list_index())
                self.expect("]")
            else:
                break
        if len(elements) > NESTING_LEVELS_MAX:
            self.defer_error(NESTING, f"The document path has too many nesting levels; nesting levels: {len(elements)}")
        return Path(tuple(elements))

    def value(self) -> Value:
        token = self.peek()
        if token.kind is not TokenKind.VALUE:
            self.fail()
        self._at += 1
        self.placeholders.append(token.text)
        return Value(token.text)

    def operand(self) -> Operand:
        """Parse a path, a :value or a function call, optionally in parentheses."""
        # None marks an open parenthesis.
        unclosed: list[_OpenCall | None] = []
        while True:
            if self.take("("):
                unclosed.append(None)
                continue
            if self._begins_call():
                unclosed.append(_OpenCall(self._open_call()))
                continue
            operand: Operand = self.value() if self.peek().kind is TokenKind.VALUE else self.path()
            closed = self._close(operand, unclosed)
            if closed is not None:
                return closed

    def grouped(self, operand: Operand) -> Operand:
        """Return an operand whose parentheses were just closed. If it is a path that continues, parse the rest."""
        if self.continues_grouped_paths and isinstance(operand, Path) and (self.next_is(".") or self.next_is("[")):
            return self.path_from(operand.elements)
        return operand

    def defer_parentheses_error(self) -> None:
        self.defer_error(PARENTHESES, "The expression has redundant parentheses;")

    def check_function(self, function: str) -> None:
        """Defer an error if this grammar does not allow `function`. Subclasses implement this."""
        raise NotImplementedError

    # -- helpers of the rules

    def _close(self, operand: Operand, unclosed: list[_OpenCall | None]) -> Operand | None:
        """Close the parentheses and calls that end after `operand`. Return None if another argument follows."""
        just_grouped = False
        while unclosed:
            innermost = unclosed[-1]
            if innermost is None:
                self.expect(")")
                if just_grouped:
                    self.defer_parentheses_error()
                continued = self.grouped(operand)
                just_grouped = continued is operand
                operand = continued
            else:
                innermost.arguments.append(operand)
                if self.take(","):
                    return None
                self.expect(")")
                operand = self._call(innermost)
                just_grouped = False
            unclosed.pop()
        return operand

    def _call(self, closing: _OpenCall) -> Call:
        """Build and record a Call. Defer an error if an argument is a function that cannot be nested."""
        for argument in closing.arguments:
            if isinstance(argument, Call) and argument.function not in self.nestable_functions:
                self.defer_error(FUNCTION_PLACE, function_misused(argument.function))
        call = Call(closing.function, tuple(closing.arguments))
        self.calls.append(call)
        return call

    def _begins_call(self) -> bool:
        token = self._tokens[self._at]
        if token.kind is not TokenKind.IDENTIFIER or token.text.upper() in self.keywords:
            return False
        following = self._tokens[self._at + 1]
        return following.kind is TokenKind.SYMBOL and following.text == "("

    def _open_call(self) -> str:
        function = self.advance().text
        self._at += 1
        self.count_operator()
        self.check_function(function)
        return function

    def _path_name(self) -> str:
        """Parse one name in a path, which is either a bare name or a #placeholder."""
        token = self.peek()
        if token.kind is TokenKind.NAME:
            self._at += 1
            self.placeholders.append(token.text)
            return token.text
        if token.kind is not TokenKind.IDENTIFIER or token.text.upper() in self.keywords:
            self.fail()
        self._at += 1
        if is_reserved(token.text):
            self.defer_error(RESERVED, f"Attribute name is a reserved keyword; reserved keyword: {token.text}")
        return token.text

    def _list_index(self) -> int:
        """Parse a list index. If it is out of range, defer an error and return the maximum."""
        token = self.peek()
        if token.kind is not TokenKind.INTEGER:
            self.fail()
        self._at += 1
        if len(token.text) <= _LIST_INDEX_DIGITS_MAX and int(token.text) <= LIST_INDEX_MAX:
            return int(token.text)
        self.defer_error(INDEX, f"List index is not within the allowable range; index: [{token.text}]")
        return LIST_INDEX_MAX
