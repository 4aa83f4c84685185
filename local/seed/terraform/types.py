"""Terraform's types, which decide equality and the implicit conversions of conditionals and collections. Pure.

A type is `str`, `Decimal` or `bool`; a list or dict of types for a tuple or object; a pair such as `(Set, str)`; None
for `any`; or an exception that explains why the type is unknown.
"""

from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any, Final

from local.seed.terraform import values
from local.seed.terraform.values import Lazy, List, Map, Null, Set, Typed, Unsure, elements, encoded, is_null, known

_PRIMITIVES: Final[dict[type, Callable[[Any], Any]]] = {str: values.text, Decimal: values.number, bool: values.flag}
_MIXED: Final = "values of these different types cannot be combined in a seed"


class Attributes(dict[str, Any]):
    """The object type of a variable, with the defaults of its optional attributes."""

    defaults: dict[str, Any]


def _mapped(function: Callable[[Any], Any], value: Any) -> Any:
    return {key: function(value[key]) for key in value} if isinstance(value, dict) else list(map(function, value))


def type_of(value: Any) -> Any:
    if isinstance(value, Typed | Lazy):
        return value.type
    if isinstance(value, list | dict):
        return _mapped(type_of, value)
    return value if isinstance(value, Exception | None) else type(value)


def shape_of(kind: Any) -> Any:
    """The class of the values that have this type."""
    return kind[0] if isinstance(known(kind), tuple) else type(kind.copy()) if isinstance(kind, list | dict) else kind


def _leaves(kind: Any) -> list[Any]:
    is_nested = isinstance(kind, list | dict | tuple)
    return [leaf for inner in elements(kind) for leaf in _leaves(inner)] if is_nested else [kind]


def _differ(kinds: list[Any]) -> bool:
    return any(kind != kinds[0] for kind in kinds)


def equal(left: Any, right: Any) -> bool:
    """Evaluate `left == right`. A list never equals a tuple such as `[]`, nor a map an object."""
    if is_null(known(left)) | is_null(known(right)):
        return is_null(left) and is_null(right)
    if encoded(left) != encoded(right):
        return False
    _mapped(known, _leaves(kinds := type_of([left, right])))
    return bool(kinds[0] == kinds[1])


def common_type(kinds: list[Any]) -> Any:
    """Return the type to which Terraform converts values of these types when it combines them."""
    given = [kind for kind in kinds if kind is not None]
    if unknown := [kind for kind in given if isinstance(kind, Exception)]:
        return str if str in given else unknown[0]
    shapes = set(map(shape_of, given))
    if shapes <= _PRIMITIVES.keys() and (str in shapes or len(shapes) == 1):
        return str if str in given else given[0]
    if not (shapes.issubset((dict, Map)) or shapes <= {list, List, Set}) or (None in kinds and _differ(given)):
        raise NotImplementedError(_MIXED)
    if not given or None in kinds:
        return None
    if shapes == {dict} and all(kind.keys() == given[0].keys() for kind in given):
        return {key: common_type([kind[key] for kind in given]) for key in given[0]}
    if shapes == {list} and len(set(map(len, given))) == 1:
        return [common_type(list(column)) for column in zip(*given, strict=True)]
    inner = common_type([one for kind in given for one in (kind[1:] if isinstance(kind, tuple) else elements(kind))])
    if inner is None and any(isinstance(kind, list | dict) and _differ(elements(kind)) for kind in given):
        raise NotImplementedError(_MIXED)
    shape = Map if shapes.issubset((dict, Map)) else Set if Set in shapes and List not in shapes else List
    if Set in shapes and len(shapes) > 1 and (shape, inner) not in given and (shape, None) not in given:
        raise NotImplementedError(_MIXED)
    return shape, inner


def convert(value: Any, kind: Any) -> Any:
    """Convert a value to a type, filling in the defaults of optional attributes."""
    if kind is None or isinstance(value, Exception | Lazy):
        return value
    if is_null(value):
        return Null().of(_refined(kind, type_of(value)))
    if isinstance(kind, Exception):
        return _unsure(value, kind)
    if isinstance(kind, tuple):
        return _collection(value, *kind)
    if isinstance(kind, list):
        if isinstance(value, List) or len(values.sequence(value)) != len(kind):
            raise ValueError(f"expected a tuple of {len(kind)} elements")
        return list(map(convert, value, kind, strict=True))
    if isinstance(kind, dict):
        given, defaults = values.mapping(value), kind.defaults if isinstance(kind, Attributes) else {}
        given |= {key: default for key, default in defaults.items() if is_null(given.get(key))}
        if missing := kind.keys() - given.keys():
            raise ValueError(f"the attribute {min(missing)!r} is required")
        return {key: convert(given[key], inner) for key, inner in kind.items()}
    return _PRIMITIVES[kind](value)


def like(sources: Iterable[Any], result: Any, inner: Any = None) -> Any:
    """Make the result a list or map if all sources are collections. Otherwise it remains a tuple or object."""
    shape, kinds = Map if isinstance(result, dict) else List, type_of(list(sources))
    if not all(isinstance(kind, tuple | Exception) for kind in kinds):
        return result
    if unknown := [kind for kind in kinds if isinstance(kind, Exception)]:
        return shape(convert(result, (shape, unknown[0]))).of(unknown[0])
    return convert(result, (shape, common_type([kind[1] for kind in kinds]) if inner is None else inner))


def _refined(kind: Any, own: Any) -> Any:
    """The type of a null or of an empty collection's elements, after the conversion from `own` to `kind`."""
    if own is None or kind is None or own == kind:
        return own if kind is None else kind
    if isinstance(kind, tuple) and isinstance(own, list | dict) and None in _leaves(own):
        raise NotImplementedError(_MIXED)
    if not isinstance(kind[1] if isinstance(kind, tuple) else kind, Attributes):
        common_type([kind, own])  # Raises if the types do not fit.
    unknown = NotImplementedError(_MIXED)
    return kind if None not in _leaves(kind) else (kind[0], unknown) if isinstance(kind, tuple) else unknown


def _collection(value: Any, shape: type[List | Map], inner: Any) -> Any:
    members = _mapped(lambda one: convert(one, inner), (values.mapping if shape is Map else values.sequence)(value))
    if not members and isinstance(value, Typed):
        inner = _refined(inner, value.element_type)
    elif members and None in _leaves(inner):
        kinds = type_of(elements(members))
        is_nested = isinstance(inner, list) or (shape is Set and (inner or Set in _leaves(kinds)))
        if is_nested and _differ(kinds):
            raise NotImplementedError(_MIXED)
        inner = common_type(kinds)
        members = _mapped(lambda one: convert(one, inner), members)
        if None in _leaves(inner) and any(type_of(one) != inner for one in elements(members)):
            raise NotImplementedError(_MIXED)
    return shape(values.in_set_order(members) if shape is Set else members).of((shape, inner))


def _unsure(value: Any, cause: Exception) -> Any:
    """Keep what holds whichever type the value is converted to: a number may become a string, and a tuple a set."""
    if not isinstance(value, list | dict):
        return value if isinstance(value, str) else Unsure(values.text(value)).of(cause)
    members = _mapped(lambda one: convert(one, cause), value)
    if isinstance(value, list) and type(value) is not List and value[1:] and members != values.in_set_order(members):
        raise cause
    return (Map if isinstance(value, dict) else List)(members).of(cause)
