/**
 * The descriptors of the proto files, for gRPC's reflection. Building them is slow, so the bundle loads this
 * file at its first use: use its values only inside of functions.
 */
export { toBinary } from "@bufbuild/protobuf";
export { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
export { file_cluster_v1_cluster } from "./gen/cluster/v1/cluster_pb.ts";
export { file_log_v1_log } from "./gen/log/v1/log_pb.ts";
