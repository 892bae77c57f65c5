"""The messages of the wire protocol. tools/generate.py writes the other files of this package.

The classes are built from descriptors in a private pool. Unlike protoc's modules, they work with any release
of protobuf, and do not conflict with code that an application has generated from the same files.
"""

from importlib.resources import files

from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

_pool = DescriptorPool()


def load(name: str) -> dict[str, object]:
    """Returns the message classes and enum values of a serialized file descriptor."""
    file = _pool.AddSerializedFile(files(__name__).joinpath(name).read_bytes())
    values = {value.name: value.number for enum in file.enum_types_by_name.values() for value in enum.values}
    return {**values, **{name: GetMessageClass(message) for name, message in file.message_types_by_name.items()}}
