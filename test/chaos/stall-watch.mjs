// The thread of `watchForStall` (stall.ts). It is JavaScript because threads do not inherit the TypeScript loader.
import { writeSync } from "node:fs";
import { Session } from "node:inspector";
import process from "node:process";
import { parentPort, workerData } from "node:worker_threads";

const STDERR = 2;
const { stallMsMax } = workerData;

function report({ params: { callFrames } }, urls) {
  const frames = callFrames.map(
    ({ functionName, location: { scriptId, lineNumber } }) =>
      `    at ${functionName} (${urls.get(scriptId)}:${lineNumber + 1})\n`,
  );
  writeSync(STDERR, `The event loop has been blocked for ${stallMsMax} ms\n${frames.join("")}`);
  process.kill(process.pid, "SIGKILL");
}

const timer = setTimeout(() => {
  const session = new Session();
  const urls = new Map();
  session.connectToMainThread();
  session.on("Debugger.scriptParsed", ({ params }) => urls.set(params.scriptId, params.url));
  session.on("Debugger.paused", (message) => report(message, urls));
  session.post("Debugger.enable");
  session.post("Debugger.pause");
}, stallMsMax);
parentPort.on("message", () => timer.refresh());
