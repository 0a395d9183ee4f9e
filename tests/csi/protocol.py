#!/usr/bin/python3
"""protocol.py SOCKET: makes calls of csi/*.proto. It needs Debian's Python, which has gRPC.

Each line of input is the JSON [METHOD, REQUEST, SECONDS UNTIL THE DEADLINE], and is answered by
[CODE, REPLY or MESSAGE].
"""
import json
import pathlib
import subprocess
import sys

import grpc
from google.protobuf import descriptor_pb2, json_format, message_factory

TREE = pathlib.Path(__file__).resolve().parents[2]


def declared():
    """{package: FileDescriptorProto} of the driver's protocols, and of what they import."""
    compiled = subprocess.check_output(
        ["protoc", f"-I{TREE}/src/programs/csi", "--include_imports", "-o/dev/stdout", "csi.proto",
         "registration.proto"])
    return {one.package: one for one in descriptor_pb2.FileDescriptorSet.FromString(compiled).file}


def main(socket):
    files = declared().values()
    types = message_factory.GetMessages(files)
    methods = {method.name: (f"/{file.package}.{service.name}/{method.name}", method)
               for file in files for service in file.service for method in service.method}
    for name, fields, seconds in map(json.loads, sys.stdin):
        path, method = methods[name]
        request = json_format.ParseDict(fields, types[method.input_type[1:]]())
        # A connection for each call, because the driver may have been restarted.
        with grpc.insecure_channel(f"unix:{socket}", [("grpc.use_local_subchannel_pool", 1)]) as to:
            try:
                reply = to.unary_unary(path)(request.SerializeToString(), timeout=seconds)
                answer = "OK", json_format.MessageToDict(
                    types[method.output_type[1:]].FromString(reply),
                    including_default_value_fields=True, preserving_proto_field_name=True)
            except grpc.RpcError as error:
                answer = error.code().name, error.details()
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
