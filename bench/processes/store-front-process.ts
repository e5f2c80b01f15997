import { argv } from "node:process";
import { StoreFront } from "../../src/storage/archive/testing/store-front.ts";
import { answerParent } from "./answer-parent.ts";

/** A proxy in front of an S3 server, which delays each request, or answers none. */
const front = await StoreFront.start(argv[2] ?? "");
front.delayMs = Number(argv[3]);
let release = (): void => undefined;

answerParent(
  {
    endpoint: () => front.endpoint,
    sentBytes: () => front.sentBytes,
    hang: () => {
      const released = new Promise<void>((resolve) => (release = resolve));
      front.intercept = () => () => released;
    },
    answer: () => {
      front.intercept = undefined;
      release();
    },
  },
  () => front[Symbol.asyncDispose](),
);
