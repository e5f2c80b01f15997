import { argv } from "node:process";
import { StoreProxy } from "../../src/storage/archive/testing/store-proxy.ts";
import { answerParent } from "./answer-parent.ts";

/** A proxy in front of an S3 server, which delays each request. */
const proxy = await StoreProxy.start(argv[2] ?? "");
proxy.delayMs = Number(argv[3]);

answerParent(
  {
    endpoint: () => proxy.endpoint,
    sentBytes: () => proxy.sentBytes,
  },
  () => proxy[Symbol.asyncDispose](),
);
