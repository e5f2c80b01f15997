/** The log stores a failure's stack. Its file paths would make a seed's run depend on the checkout's directory. */
export const HANDLER_FAILURE: Error = Object.assign(new Error("the handler failed"), { stack: "" });
