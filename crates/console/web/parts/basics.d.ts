// The types of what checked screens import from basics.js.

export function sentence(text: string): unknown;

/** Templates are text, so the properties in them are not checked. */
export type Component = (properties: never) => unknown;

export function html(parts: TemplateStringsArray, ...values: unknown[]): unknown;
export const Badge: Component, Card: Component, Empty: Component, Facts: Component, Field: Component;
export const Figures: Component, Heading: Component, Loaded: Component, Notice: Component;
