import { argv } from "node:process";
import { StoreProxy } from "../../src/storage/archive/testing/store-proxy.ts";
import { answerParent } from "./answer-parent.ts";

/** A proxy in front of an S3 server, which delays each request, or answers none. */
const proxy = await StoreProxy.start(argv[2] ?? "");
proxy.delayMs = Number(argv[3]);
let release = (): void => undefined;

answerParent(
  {
    endpoint: () => proxy.endpoint,
    sentBytes: () => proxy.sentBytes,
    hang: () => {
      const released = new Promise<void>((resolve) => (release = resolve));
      proxy.intercept = () => () => released;
    },
    answer: () => {
      proxy.intercept = undefined;
      release();
    },
  },
  () => proxy[Symbol.asyncDispose](),
);
