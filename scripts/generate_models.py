"""Copy the request shapes of AWS's service models from the installed botocore to dynamo/requests/models.

Run `python -m scripts.generate_models` after changing botocore's version in requirements.lock.
"""

import json
from typing import Any, Final, get_args

from botocore.loaders import Loader  # type: ignore[import-untyped]

from dynamo.requests.model import MODELS, Service

_CONSTRAINTS: Final = ("type", "min", "max", "pattern", "enum", "required")
_PARTS: Final = ("member", "key", "value")


def model_text(service: Service) -> str:
    """Return JSON with the name of each operation's request shape, and one line per shape that requests use."""
    loader = Loader([Loader.BUILTIN_DATA_PATH], include_default_search_paths=False, include_default_extras=False)
    model = loader.load_service_model(service, "service-2")
    operations = {name: one.get("input", {}).get("shape") for name, one in model["operations"].items()}
    shapes: dict[str, dict[str, Any]] = {}
    pending = set(operations.values()) - {None}
    while pending:
        name = pending.pop()
        shape = model["shapes"][name]
        members = {member: one["shape"] for member, one in shape.get("members", {}).items()}
        parts = {part: shape[part]["shape"] for part in _PARTS if part in shape}
        shapes[name] = {key: shape[key] for key in _CONSTRAINTS if key in shape} | parts
        shapes[name] |= {"members": members} if members else {}
        pending |= {*members.values(), *parts.values()} - shapes.keys()
    lines = ",\n".join(f'"{name}": {json.dumps(shapes[name])}' for name in sorted(shapes))
    return f'{{"operations": {json.dumps(operations)},\n"shapes": {{\n{lines}\n}}}}\n'


if __name__ == "__main__":
    for one in get_args(Service):
        (MODELS / f"{one}.json").write_text(model_text(one), encoding="utf-8")
