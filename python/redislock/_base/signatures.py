"""Reads the parameters of a user's callable, without evaluating its annotations.

An annotation may name a class that is not defined yet, or that only type checkers import. `Format.STRING`
alone is not enough: it first runs the annotations, and so resolves lazy imports too early.
"""

import functools
import inspect
from annotationlib import Format
from collections.abc import Callable
from types import FunctionType, MethodType
from typing import Any


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature as `inspect.signature` does, but do not rely on its annotations."""
    return inspect.signature(_without_annotations(function), annotation_format=Format.STRING)


def _without_annotations(function: Any) -> Any:
    """Return a callable with the same parameters, in which a bare copy replaces the Python function."""
    function = inspect.unwrap(function, stop=lambda each: inspect.ismethod(each) or _has_signature(each))
    if inspect.ismethod(function):
        return MethodType(_without_annotations(function.__func__), function.__self__)
    if _has_signature(function):
        return function
    if isinstance(function, functools.partial):
        return functools.partial(_without_annotations(function.func), *function.args, **function.keywords)
    if type(function) is FunctionType:
        return _copy(function)
    call = inspect.getattr_static(type(function), "__call__", None)
    if inspect.isfunction(call) and not hasattr(function, "__code__"):  # a proxy shows its function's code
        return MethodType(_without_annotations(call), function)
    return function


def _has_signature(function: object) -> bool:
    return getattr(function, "__signature__", None) is not None


def _copy(function: FunctionType) -> FunctionType:
    copy = FunctionType(
        function.__code__,
        function.__globals__,
        argdefs=function.__defaults__,
        closure=function.__closure__,
        kwdefaults=function.__kwdefaults__,
    )
    vars(copy).update(vars(function))  # `inspect` reads some attributes, such as that of `partialmethod`
    return copy
