/** Loaded into each process under Wine 8, for what it lacks of Windows. */
import { connect, Server, Socket } from "node:net";

// It lacks the options for TCP's keep-alive, and connections that set them fail.
Socket.prototype.setKeepAlive = function () {
  return this;
};

// It ignores FILE_FLAG_FIRST_PIPE_INSTANCE, with which Windows refuses a second listener on a named pipe.
const { listen } = Server.prototype;
Server.prototype.listen = function (...args) {
  const path = args[0]?.path;
  if (typeof path !== "string") return listen.apply(this, args);
  const probe = connect(path, () => {
    probe.destroy();
    this.emit("error", Object.assign(new Error(`listen ${path}`), { code: "EADDRINUSE" }));
  });
  probe.once("error", () => listen.apply(this, args));
  return this;
};
