import { createRequire } from "node:module";

/**
 * Loads the AWS SDK's credential provider package, or returns undefined if the application has not installed it.
 * `scripts/bundle.mjs` does not bundle the packages that this file imports.
 */
export function installedAwsProviders(): unknown {
  try {
    const require = createRequire(import.meta.url);
    return require("@aws-sdk/credential-provider-node");
  } catch {
    return undefined;
  }
}
