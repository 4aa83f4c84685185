"""Decides whether a write changes its items again if it is applied a second time. Pure.

Only the request is examined, so a condition counts as protection only if the write itself makes it false.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from dynamo.errors import DynamoError
from dynamo.expressions import nodes, parse_condition, parse_update
from dynamo.partiql import Insert, UpdateStatement, bind
from runtime.json_type import Json
from services.interception.parts import Part, as_list, as_object, as_text

_Path = tuple[nodes.PathElement, ...]
_TRANSACTIONS = ("TransactWriteItems", "ExecuteTransaction")


def is_cumulative(operation: str, parts: Sequence[Part]) -> bool:
    """Whether a request is not idempotent, as an increment or an append is. A ClientRequestToken is not considered."""
    try:
        writes = [_write_of(part) for part in parts]
        if operation in _TRANSACTIONS and any(write.is_guarded for write in writes):
            return False
        return any(write.accumulates and not write.is_guarded for write in writes)
    except DynamoError, KeyError:
        # The request is invalid, so it is never applied.
        return False


@dataclass(frozen=True, slots=True)
class _Write:
    actions: Sequence[nodes.UpdateAction]
    condition: nodes.ConditionNode | None
    # The placeholders of both expressions.
    names: Mapping[str, str]
    values: Json
    members: Json
    # Whether the write fails by itself when it is repeated, as PartiQL's INSERT does.
    is_exclusive: bool = False

    @property
    def accumulates(self) -> bool:
        legacy = map(as_object, as_object(self.members.get("AttributeUpdates")).values())
        adds = [as_object(update.get("Value")) for update in legacy if update.get("Action") == "ADD"]
        return any("N" in value or "L" in value for value in adds) or any(map(self._accumulates, self.actions))

    @property
    def is_guarded(self) -> bool:
        return self.is_exclusive or (self.condition is not None and self._falsifies(self.condition))

    def _accumulates(self, action: nodes.UpdateAction) -> bool:
        match action:
            case nodes.AddAction(value=value):
                return "N" in as_object(self.values[value.placeholder])
            case nodes.RemoveAction(path):
                # The next element takes the place of a removed one.
                return isinstance(path.elements[-1], int)
            case nodes.SetAction(value=nodes.Call("if_not_exists", (nodes.Path() as first, nodes.Value()))):
                return self._action_on(first) not in (action, None)
            case nodes.SetAction(value=value):
                return self._reads_own_result(value)
        return False

    def _reads_own_result(self, operand: nodes.Operand | nodes.Arithmetic) -> bool:
        match operand:
            case nodes.Arithmetic(_, left, right):
                return self._reads_own_result(left) or self._reads_own_result(right)
            case nodes.Call(_, arguments):
                return any(map(self._reads_own_result, arguments))
        return isinstance(operand, nodes.Path) and self._action_on(operand) is not None

    def _falsifies(self, condition: nodes.ConditionNode) -> bool:
        """Whether the condition is certainly false after the write."""
        match condition:
            case nodes.And(parts) | nodes.Or(parts):
                return (any if isinstance(condition, nodes.And) else all)(map(self._falsifies, parts))
            case nodes.Call("attribute_not_exists", (nodes.Path() as path,)):
                is_key = self._resolved(path)[0] in as_object(self.members.get("Key"))
                is_set = isinstance(self._action_on(path), nodes.SetAction | nodes.AddAction)
                return is_set or (is_key and bool(self.actions)) or self._assigned(path) is not None
            case nodes.Call("attribute_exists" | "contains", (nodes.Path() as path, *_)):
                return isinstance(self._action_on(path), nodes.RemoveAction | nodes.DeleteAction)
            case nodes.Not(nodes.Call("contains", (nodes.Path() as path, _))):
                return isinstance(self._action_on(path), nodes.SetAction | nodes.AddAction)
            case nodes.Comparison(operator, nodes.Path() as path, nodes.Value(placeholder)):
                if (assigned := self._assigned(path)) is not None:
                    return operator in (("<>", "<", ">") if assigned == self.values[placeholder] else ("=",))
                action = self._action_on(path)
                is_changed = action and (isinstance(action, nodes.RemoveAction) or self._accumulates(action))
                return operator == "=" and bool(is_changed)
        return False

    def _assigned(self, path: nodes.Path) -> object:
        """Return the value that the write stores at `path`, or None unless the request contains it."""
        match self._action_on(path):
            case nodes.SetAction(value=nodes.Value(placeholder)):
                return self.values[placeholder]
        name, *nested = self._resolved(path)
        return None if nested else as_object(self.members.get("Item")).get(str(name))

    def _action_on(self, path: nodes.Path) -> nodes.UpdateAction | None:
        return next((action for action in self.actions if self._resolved(action.path) == self._resolved(path)), None)

    def _resolved(self, path: nodes.Path) -> _Path:
        return tuple(self.names.get(name, name) if isinstance(name, str) else name for name in path.elements)


def _write_of(part: Part) -> _Write:
    members, statement = part.members, part.statement
    if isinstance(statement, UpdateStatement):
        where, values = statement.where, bind(statement, as_list(members.get("Parameters")))
        return _Write(statement.actions, where.node if where else None, {}, values, {})
    update, condition = as_text(members.get("UpdateExpression")), as_text(members.get("ConditionExpression"))
    return _Write(
        parse_update(update).nodes if update else (),
        parse_condition(condition).node if condition else None,
        as_object(members.get("ExpressionAttributeNames")),
        as_object(members.get("ExpressionAttributeValues")),
        members,
        is_exclusive=isinstance(statement, Insert),
    )
