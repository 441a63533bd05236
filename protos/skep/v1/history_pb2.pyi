from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class HistoryMessage(_message.Message):
    __slots__ = ("time_s", "known", "steps")
    TIME_S_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    time_s: int
    known: _containers.RepeatedCompositeFieldContainer[StepSummary]
    steps: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, time_s: _Optional[int] = ..., known: _Optional[_Iterable[_Union[StepSummary, _Mapping]]] = ..., steps: _Optional[_Iterable[bytes]] = ...) -> None: ...

class StepSummary(_message.Message):
    __slots__ = ("step_s", "start_s", "covered_s")
    STEP_S_FIELD_NUMBER: _ClassVar[int]
    START_S_FIELD_NUMBER: _ClassVar[int]
    COVERED_S_FIELD_NUMBER: _ClassVar[int]
    step_s: int
    start_s: int
    covered_s: int
    def __init__(self, step_s: _Optional[int] = ..., start_s: _Optional[int] = ..., covered_s: _Optional[int] = ...) -> None: ...
