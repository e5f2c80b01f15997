/**
 * The generated code and its library. Building the descriptors is slow, so the bundle loads this
 * file at its first use: use its values only inside of functions.
 */
export { create, fromBinary, ScalarType, toBinary } from "@bufbuild/protobuf";
export { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
export * from "./gen/cluster/v1/cluster_pb.ts";
export * from "./gen/log/v1/log_pb.ts";
