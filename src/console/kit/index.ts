/** The components and formats that all pages share. */
export * from "./chart.tsx";
export * from "./controls.tsx";
export * from "./dialog.tsx";
export * from "./format.ts";
export * from "./icon.tsx";
export * from "./surfaces.tsx";
export * from "./table.tsx";
export * from "./toast.tsx";
