import { createRequire } from "node:module";

/**
 * Amazon's chain of credential providers, if the application has installed it.
 * `scripts/bundle.mjs` leaves the import of this file as it is.
 */
export function installedAwsProviders(): unknown {
  try {
    const require = createRequire(import.meta.url);
    return require("@aws-sdk/credential-provider-node");
  } catch {
    return undefined;
  }
}
