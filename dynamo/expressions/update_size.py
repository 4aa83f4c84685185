"""The size of an UpdateExpression, which DynamoDB limits to 400 KB before it reads the item.

The costs were measured by AWS's published checks. Subtraction and list_append were not, and are counted like addition.
"""

from collections.abc import Mapping
from typing import Final

from dynamo.expressions.compiled import Update
from dynamo.expressions.nodes import AddAction, Arithmetic, Call, Operand, Path, SetAction
from dynamo.expressions.paths import resolve
from dynamo.values import Item, value_size

_EXPRESSION_BYTES: Final = 3
_WRITING_ACTION_BYTES: Final = 19
_REMOVING_ACTION_BYTES: Final = 1
_PATH_STEP_BYTES: Final = 4
_OPERATOR_BYTES: Final = 49
_IF_NOT_EXISTS_BYTES: Final = 54


def update_size(update: Update, names: Mapping[str, str], values: Item) -> int:
    """Return the size of a validated update. The operand of DELETE does not count."""
    sizes = {placeholder: value_size(values[placeholder]) for placeholder in update.values}

    def size_of(operand: Operand | Arithmetic) -> int:
        if isinstance(operand, Path):
            steps = [len(step.encode()) if isinstance(step, str) else 1 for step in resolve(operand.elements, names)]
            return sum(steps) + _PATH_STEP_BYTES * (len(steps) - 1)
        if isinstance(operand, Arithmetic):
            return _OPERATOR_BYTES + size_of(operand.left) + size_of(operand.right)
        if isinstance(operand, Call):
            own_bytes = _IF_NOT_EXISTS_BYTES if operand.function == "if_not_exists" else _OPERATOR_BYTES
            return own_bytes + sum(map(size_of, operand.arguments))
        return sizes[operand.placeholder]

    total = _EXPRESSION_BYTES
    for action in update.nodes:
        total += size_of(action.path)
        if isinstance(action, SetAction | AddAction):
            total += _WRITING_ACTION_BYTES + size_of(action.value)
        else:
            total += _REMOVING_ACTION_BYTES
    return total
