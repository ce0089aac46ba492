"""Stores the results of `once` as JSON, and restores them with their types.

A value of a type that JSON lacks is stored as an object with one name, such as ``{"$date": "2026-11-25"}``. A
dict that looks like this, or has keys that are not strings, is stored as ``{"$dict": [[key, value], ...]}``.

Dataclasses and Pydantic models are stored as ``{"$object": {...}}``, and enums and named tuples as their
value. No class is named there: the return annotation of the function says which one to create. Without it,
an enum of strings becomes a string, and a named tuple a tuple. Other enums and objects are refused.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import inspect
import json
import math
import sys
import typing
import weakref
from base64 import b64decode, b64encode
from collections import Counter
from collections.abc import Awaitable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import FunctionType, NoneType, UnionType
from typing import TYPE_CHECKING, Any, Final, Literal, TypeVar, Union, get_args, get_origin
from uuid import UUID

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from redislock._coordination.entity_base import Codec


class Fields(dict[str, Any]):
    """The fields of a dataclass or Pydantic model that has not been created yet."""

    __hash__ = object.__hash__  # type: ignore[assignment]  # it can be in a set


# By marker: the type, what is stored, and how to restore it. A subclass comes before its base class.
_MARKED: Final[dict[str, tuple[type, Callable[[Any], Any], Callable[[Any], Any]]]] = {
    "$datetime": (datetime, datetime.isoformat, datetime.fromisoformat),
    "$date": (date, date.isoformat, date.fromisoformat),
    "$time": (time, time.isoformat, time.fromisoformat),
    "$timedelta": (timedelta, lambda it: [it.days, it.seconds, it.microseconds], lambda it: timedelta(*it)),
    "$decimal": (Decimal, str, Decimal),
    "$uuid": (UUID, str, UUID),
    "$bytes": (bytes, lambda it: b64encode(it).decode(), b64decode),
    "$tuple": (tuple, list, tuple),
    "$set": (set, list, set),
    "$frozenset": (frozenset, list, frozenset),
}
_RESTORE: Final = {
    "$dict": dict,
    "$float": float,  # inf and nan
    "$object": Fields,
    **{marker: restore for marker, (_, _, restore) in _MARKED.items()},
}
_JSON: Final = (NoneType, str, int, float, list, dict)
_STORABLE: Final = (*_JSON, *(conversion[0] for conversion in _MARKED.values()))
_BYTES: Final = (bytes, bytearray, memoryview)


# What conversions raise. Not all exceptions, because a signal handler can raise any other one at any time.
CONVERSION_ERRORS: Final = (ArithmeticError, AttributeError, LookupError, RuntimeError, TypeError, ValueError)
# What annotations raise, for example if they contain a name that is imported only for type checkers.
_ANNOTATION_ERRORS: Final = (NameError, SyntaxError, *CONVERSION_ERRORS)


def encode(value: Any, hint: Any) -> bytes:
    """Return the stored form of a result. `hint` is from `return_hint`.

    Raises an error if the result cannot be stored, or not restored with this annotation.
    """
    text, classes = _dump(value)
    if not classes:
        return text
    restored = decode(text, hint)
    names = ", ".join(sorted({kind.__qualname__ for kind in classes}))
    if Counter(_dump(restored)[1]) != Counter(classes):
        raise TypeError(f"no return annotation tells how to restore {names}")
    if any(map(_is_model, classes)) and not _is_same(value, restored):
        raise TypeError(
            f"{names} would be restored with other values, for example because a validator converts a field "
            "again, or a field is excluded or private; return a dict or a dataclass"
        )
    return text


def decode(stored: bytes, hint: Any) -> Any:
    """Return a result. Where `hint` describes no object, its fields are returned as a dict."""
    return _restore(json.loads(stored, object_hook=_unmark), hint)


# ---- storing


def _dump(value: Any) -> tuple[bytes, list[type]]:
    """Return a value as JSON, and the classes that only an annotation can restore."""
    classes: list[type] = []
    text = json.dumps(_to_json(value, classes, _refuse), ensure_ascii=False, separators=(",", ":"))
    return text.encode("utf-8", "surrogatepass"), classes  # names of files can contain surrogates


def _to_json(value: Any, classes: list[type], other: Callable[[Any], Any]) -> Any:
    """Return the value in types that JSON has. `other` converts values of unknown types."""
    kind = type(value)
    if value is None or kind in {str, int, bool}:
        return value
    convert = functools.partial(_to_json, classes=classes, other=other)
    if isinstance(value, list):
        return [convert(element) for element in value]
    if isinstance(value, dict):
        return _dict_to_json(value, convert)
    if _is_restored_by_hint(kind):
        if not issubclass(kind, _STORABLE):  # otherwise, it equals what is restored without an annotation
            classes.append(_without_parameters(kind))
        if _is_model(kind):
            classes += _find_classes(dict(value))  # `model_dump` turns them into dicts
            convert = functools.partial(_to_json, classes=classes, other=_to_json_by_pydantic)
        return _object_to_json(value, kind, convert)
    if isinstance(value, (str, int, float)):
        is_json = not isinstance(value, float) or math.isfinite(value)
        return value if is_json else {"$float": str(value)}
    found = next((marker for marker, (base, _, _) in _MARKED.items() if isinstance(value, base)), None)
    return other(value) if found is None else {found: convert(_MARKED[found][1](value))}


def _dict_to_json(value: dict[Any, Any], convert: Callable[[Any], Any]) -> dict[str, Any]:
    looks_marked = len(value) == 1 and str(next(iter(value))).startswith("$")
    if looks_marked or any(type(key) is not str for key in value):
        return {"$dict": [[convert(key), convert(member)] for key, member in value.items()]}
    return {key: convert(member) for key, member in value.items()}


def _object_to_json(value: Any, kind: Any, convert: Callable[[Any], Any]) -> Any:
    if issubclass(kind, Enum):
        return convert(value.value)
    if issubclass(kind, tuple):
        return {"$tuple": convert(list(value))}
    if dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
        return {"$object": convert({name: getattr(value, name) for name in names})}
    content = value.model_dump(round_trip=True)
    return {"$object": convert({"root": content} if kind.__pydantic_root_model__ else content)}


def _refuse(value: Any) -> Any:
    raise TypeError(f"{type(value).__qualname__} is not supported")


def _to_json_by_pydantic(value: Any) -> Any:
    """Return a field of a model, such as a URL or a path, as text from which Pydantic restores it."""
    if hasattr(value, "get_secret_value"):  # its text is only asterisks
        _refuse(value)
    return sys.modules["pydantic_core"].to_jsonable_python(value)


def _is_restored_by_hint(kind: type) -> bool:
    is_value = issubclass(kind, Enum) or hasattr(kind, "_make")  # `_make` is a method of named tuples
    return is_value or dataclasses.is_dataclass(kind) or _is_model(kind)


def _is_model(kind: Any) -> bool:
    return isinstance(kind, type) and hasattr(kind, "__pydantic_root_model__")


def _without_parameters(kind: Any) -> Any:
    """Return ``Page`` for the Pydantic model ``Page[int]``, whose objects are equal to those of ``Page``."""
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def _find_classes(value: Any) -> list[type]:
    """Return the classes of all models and dataclasses in a value."""
    kind = type(value)
    found: list[type] = []
    if _is_model(kind):
        found, value = [_without_parameters(kind)], dict(value)
    elif dataclasses.is_dataclass(kind):
        found, value = [kind], _content_of(value)
    if isinstance(value, dict):
        value = [*value, *value.values()]
    if isinstance(value, (list, tuple, set, frozenset)):
        for element in value:
            found += _find_classes(element)
    return found


# ---- comparing


def _is_same(value: Any, restored: Any) -> bool:
    """Compare field by field, because a class's own ``==`` can ignore fields, or compare identities."""
    value, restored = _content_of(value), _content_of(restored)
    if isinstance(value, dict) and isinstance(restored, dict):
        return value.keys() == restored.keys() and all(_is_same(value[key], restored[key]) for key in value)
    if isinstance(value, (list, tuple)) and isinstance(restored, (list, tuple)):
        return len(value) == len(restored) and all(map(_is_same, value, restored))
    if isinstance(value, (float, Decimal, datetime)) and type(value) is type(restored):
        # `==` is false for NaN, and for a time in the hour that repeats when summer time ends.
        return str(value) == str(restored) or value == restored
    return bool(value == restored)


def _content_of(value: Any) -> Any:
    """Return the attributes of a model or dataclass by name, and any other value as it is."""
    kind = type(value)
    if _is_model(kind):
        fields = {name: vars(value).get(name) for name in kind.model_fields}
        return fields | (value.__pydantic_extra__ or {}) | (value.__pydantic_private__ or {})
    if dataclasses.is_dataclass(kind):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(kind)}
    return value


# ---- restoring


def _unmark(found: dict[str, Any]) -> Any:
    marker = next(iter(found), "")
    return _RESTORE[marker](found[marker]) if len(found) == 1 and marker.startswith("$") else found


def _restore(value: Any, hint: Any) -> Any:
    """Return the value with the objects that the annotation describes."""
    if hint is Any:
        return value
    hint = _without_alias(hint)
    kind, arguments = get_origin(hint) or hint, get_args(hint)
    if kind in (Union, UnionType):
        return _restore_one_of(value, arguments)
    if isinstance(value, Fields):
        return _restore_object(value, kind, hint)
    if isinstance(kind, type) and issubclass(kind, Enum):
        with contextlib.suppress(ValueError):  # the function did not return what its annotation says
            return kind(value)
    return _restore_items(value, kind, arguments, _fields_of(hint))


def _restore_items(value: Any, kind: Any, arguments: tuple[Any, ...], fields: dict[str, Any]) -> Any:
    if isinstance(value, tuple):
        if hasattr(kind, "_make") and len(fields) == len(value):
            return kind._make(map(_restore, value, fields.values()))
        if len(arguments) != len(value) or arguments[-1] is ...:
            arguments = (arguments or (Any,))[:1] * len(value)
        return tuple(map(_restore, value, arguments))
    if isinstance(value, (list, set, frozenset)):
        item = arguments[0] if arguments else Any
        return type(value)(_restore(element, item) for element in value)
    if isinstance(value, dict):
        of_key, of_value = arguments if len(arguments) == 2 else (Any, Any)  # noqa: PLR2004
        return {
            _restore(key, of_key): _restore(member, fields.get(key, of_value))
            for key, member in value.items()
        }
    return value


def _restore_one_of(value: Any, hints: tuple[Any, ...]) -> Any:
    if isinstance(value, Fields):  # a class with exactly these fields comes first
        hints = tuple(sorted(hints, key=lambda hint: _fields_of(hint).keys() != value.keys()))
    for hint in hints:
        kind = get_origin(_without_alias(hint)) or _without_alias(hint)
        try:
            restored = _restore(value, hint)
            if isinstance(restored, kind):
                return restored
        except CONVERSION_ERRORS:  # this class does not accept the fields of another one
            continue
    return value


def _restore_object(fields: Fields, kind: Any, hint: Any) -> Any:
    if _is_model(kind):
        content = fields["root"] if kind.__pydantic_root_model__ else fields
        try:
            return kind.model_validate(content, strict=False, by_alias=False, by_name=True)
        except TypeError:  # Pydantic before 2.11
            return kind.model_validate(content, strict=False)
    if not hasattr(kind, "__dataclass_fields__"):
        return fields
    hints = _fields_of(hint)
    for name, field_hint in hints.items():
        if get_origin(field_hint) is Literal and fields.get(name) not in get_args(field_hint):
            raise ValueError(f"{name} is none of {get_args(field_hint)}")  # another class of a union fits
    values = {name: _restore(value, hints[name]) for name, value in fields.items() if name in hints}
    arguments = {field.name for field in dataclasses.fields(kind) if field.init} & values.keys()
    made = kind(**{name: values[name] for name in arguments})
    for name, value in values.items():  # also what __init__ or __post_init__ has changed
        object.__setattr__(made, name, value)
    return made


# ---- annotations


def return_hint(function: Any, codec: Codec) -> Any:
    """Return the type that a function returns, according to its annotation; `Any` if that is unknown.

    Raises TypeError if results of this type cannot be stored.
    """
    function = getattr(function, "func", function)  # of a functools.partial
    function = inspect.unwrap(getattr(function, "__func__", function))  # of a method
    if not isinstance(function, FunctionType):
        return Any
    hints = _hints[codec]
    if (reference := weakref.ref(function, hints.pop)) in hints:
        return hints[reference]
    try:
        hint = _evaluate_return(function)
    except _ANNOTATION_ERRORS:
        return Any
    origin = get_origin(hint)
    if isinstance(origin, type) and issubclass(origin, Awaitable):
        hint = get_args(hint)[-1]
    refused = _find_unstorable(hint, _STORABLE if codec == "json" else _BYTES, set())
    if refused is not None:
        raise TypeError(
            f"{function.__qualname__} returns {refused} which codec={codec!r} cannot store: return only its "
            "data, for example as a dict"
        )
    hints[reference] = hint
    return hint


# Not a `WeakKeyDictionary`, whose Python callback would ignore the exception of a signal handler.
_hints: Final[dict[str, dict[weakref.ref[FunctionType], Any]]] = {"json": {}, "bytes": {}}


def _evaluate_return(function: FunctionType) -> Any:
    """Evaluate only this annotation, because the others may use names that do not exist at run time."""
    if sys.version_info >= (3, 14):
        import annotationlib

        hints = annotationlib.get_annotations(function, format=annotationlib.Format.FORWARDREF)
    else:
        hints = function.__annotations__
    if "return" not in hints:
        return Any

    def returns_the_same() -> None: ...

    returns_the_same.__annotations__ = {"return": hints["return"]}
    names = inspect.getclosurevars(function).nonlocals  # a class may be local to the enclosing function
    return typing.get_type_hints(returns_the_same, function.__globals__, dict(names))["return"]


def _without_alias(hint: Any) -> Any:
    """Return what a `NewType` or a ``type`` statement stands for."""
    while (meant := getattr(hint, "__supertype__", None) or getattr(hint, "__value__", None)) is not None:
        hint = meant
    return hint


@functools.lru_cache(maxsize=256)
def _fields_of(hint: Any) -> dict[str, Any]:
    """Return the annotations of the fields of a class by name; empty if it has no fields."""
    kind = get_origin(hint) or hint
    if _is_model(kind):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    names: Iterable[str] = getattr(kind, "_fields", ())
    if typing.is_typeddict(kind):
        names = [*kind.__required_keys__, *kind.__optional_keys__]
    elif dataclasses.is_dataclass(kind):
        names = [field.name for field in dataclasses.fields(kind)]
    try:
        hints = typing.get_type_hints(kind) if names else {}
    except _ANNOTATION_ERRORS:
        hints = {}
    arguments = dict(zip(getattr(kind, "__parameters__", ()), get_args(hint), strict=False)) if names else {}
    return {name: _with_arguments(hints.get(name, Any), arguments) for name in names}


def _with_arguments(hint: Any, given: dict[Any, Any]) -> Any:
    """Return ``list[int]`` for ``list[T]``, if `given` contains int for T."""
    if isinstance(hint, TypeVar):
        return given.get(hint, Any)
    parameters = () if isinstance(hint, type) else getattr(hint, "__parameters__", ())
    return hint[tuple(given.get(parameter, Any) for parameter in parameters)] if parameters else hint


def _find_unstorable(hint: Any, storable: tuple[type, ...], seen: set[Any]) -> str | None:
    """Return what an annotation names first that cannot be stored, or None."""
    hint = _without_alias(hint)
    kind = get_origin(hint) or hint
    if kind in (Union, UnionType):
        if alike := _find_alike(get_args(hint)):
            return alike
    elif hint is Any or not isinstance(kind, type) or kind in seen or getattr(kind, "_is_protocol", False):
        return None
    elif not (
        (storable is _STORABLE and _is_restored_by_hint(kind))
        or issubclass(kind, storable)
        or any(issubclass(storable_type, kind) for storable_type in storable)
    ):
        return f"{kind.__qualname__},"
    fields = {} if _is_model(kind) else _fields_of(hint)
    if fields:
        seen.add(kind)
    found = (_find_unstorable(part, storable, seen) for part in (*get_args(hint), *fields.values()))
    return next(filter(None, found), None)


def _find_alike(hints: tuple[Any, ...]) -> str | None:
    """Return two classes that cannot be distinguished, because they have the same fields."""
    known: dict[frozenset[tuple[str, Any]], str] = {}
    for alternative in hints:
        if not (_is_model(alternative) or dataclasses.is_dataclass(alternative)):
            continue
        fields = _fields_of(alternative).items()
        key = frozenset((name, hint if get_origin(hint) is Literal else None) for name, hint in fields)
        named = alternative.__qualname__
        if key in known:
            return f"{known[key]} or {named}, with the same fields and no different Literal,"
        known[key] = named
    return None
