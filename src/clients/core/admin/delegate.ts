import { Admin } from "./admin.ts";

/** Gives a client class the methods of `Admin`, which it cannot inherit, because it has another base class. */
export function delegateAdmin<Client extends object>(
  prototype: Client,
  adminOf: (client: Client) => Admin,
): void {
  const methods = Object.getOwnPropertyDescriptors(Admin.prototype);
  for (const [name, method] of Object.entries<PropertyDescriptor>(methods)) {
    if (name === "constructor") continue;
    function value(this: Client, ...given: unknown[]): unknown {
      return Reflect.apply(method.value as () => unknown, adminOf(this), given);
    }
    Object.defineProperty(prototype, name, { ...method, value });
  }
}
