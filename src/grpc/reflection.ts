import { createRequire } from "node:module";
import type { Server } from "@grpc/grpc-js";
import type * as Library from "@grpc/reflection";
import { CLUSTER_FILE_DESCRIPTOR, LOG_FILE_DESCRIPTOR } from "../api/index.ts";
import { healthFileDescriptors } from "./health.ts";
import { addLazyService } from "./lazy-service.ts";

const require = createRequire(import.meta.url);

const METHODS = ["v1", "v1alpha"].map((version) => ({
  path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
  requestStream: true,
  responseStream: true,
}));

/** Offers gRPC's server reflection. The library is loaded at the first call. */
export function addReflection(server: Pick<Server, "addService">): void {
  addLazyService(server, METHODS, (loading) => {
    const { ReflectionService } = require("@grpc/reflection") as typeof Library;
    const format = "Protocol Buffer 3 DescriptorProto";
    const fileDescriptorProtos = [
      LOG_FILE_DESCRIPTOR,
      CLUSTER_FILE_DESCRIPTOR,
      ...healthFileDescriptors(),
    ];
    // Reflection reads only the file descriptors; the other definitions may be empty.
    new ReflectionService({ files: { format, type: {}, fileDescriptorProtos } }).addToServer(
      loading,
    );
  });
}
