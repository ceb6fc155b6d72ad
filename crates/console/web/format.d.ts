// The types of what checked screens import from format.js.

type Known = number | null | undefined;

export function number(value: Known): string;
export function bytes(value: Known): string;
export function duration(ms: Known): string;
export function time(value: Known | string): string;
export function clock(ms: number, hasSeconds?: boolean): string;
export function counted(count: number, thing: string): string;
export function capital(text: string): string;
export function sum(values: Known[]): number | null;
