/** What the scripts in TypeScript use of `layout.mjs`. */
export const root: string;
export const packageName: string;
export const manifest: {
  readonly name: string;
  readonly version: string;
  readonly files: readonly string[];
  readonly release: { readonly npmScope: string; readonly imageRegistry: string };
};
