#!/usr/bin/python3
"""All that csi/*.proto declares is the same in the descriptors that kubelet was built with."""
import contextlib
import pathlib
import re
import subprocess
import unittest
import zlib

from google.protobuf.descriptor_pb2 import FileDescriptorProto

import protocol


def descriptor_in(program, package):
    """Go keeps a file's descriptor as it is, or else compressed with gzip. It begins with the names
    of the file and the package, and ends with the syntax."""
    name = package.encode()
    pattern = re.compile(re.escape(b"\x12%c%s" % (len(name), name)) + b".*?b\x06proto3", re.DOTALL)
    places = [program]
    for header in re.finditer(b"\x1f\x8b\x08\0\0\0\0\0", program):
        with contextlib.suppress(zlib.error):
            compressed = program[header.start():header.start() + 100_000]
            places.append(zlib.decompressobj(wbits=31).decompress(compressed))
    found = next(filter(None, map(pattern.search, places)), None)
    assert found, f"kubelet has no descriptor of {package}"
    return FileDescriptorProto.FromString(found[0])


def facts_of_messages(messages, scope=""):
    for message in messages:
        name = f"{scope}.{message.name}"
        yield name, message.options.map_entry
        for field in message.field:
            oneof = field.HasField("oneof_index") and message.oneof_decl[field.oneof_index].name
            yield name, field.name, field.number, field.label, field.type, field.type_name, oneof
        for enum in message.enum_type:
            yield from ((name, enum.name, value.name, value.number) for value in enum.value)
        yield from facts_of_messages(message.nested_type, name)


def facts(file):
    """Leaves out NodeGetVolumeHealth, which came with CSI 1.13, after this kubelet."""
    declared = set(facts_of_messages(file.message_type)) | {
        (service.name, call.name, call.input_type, call.output_type, call.client_streaming,
         call.server_streaming) for service in file.service for call in service.method}
    return {fact for fact in declared if not re.search("VolumeHealth|VOLUME_HEALTH", str(fact))}


class Descriptors(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = subprocess.check_output(
            [protocol.TREE / "tests/kubernetes/fetch", "kubernetes-node"], text=True).strip()
        kubelet = pathlib.Path(directory, "kubelet").read_bytes()
        cls.theirs = {package: facts(descriptor_in(kubelet, package))
                      for package in ("csi.v1", "pluginregistration")}

    def test_ours_are_a_part_of_kubelets(self):
        for package, theirs in self.theirs.items():
            self.assertEqual(facts(protocol.declared()[package]) - theirs, set())

    def test_a_wrong_number_would_be_found(self):
        ours = protocol.declared()["csi.v1"]
        ours.message_type[-1].field[0].number += 1
        self.assertEqual(len(facts(ours) - self.theirs["csi.v1"]), 1)


if __name__ == "__main__":
    unittest.main(verbosity=2)
