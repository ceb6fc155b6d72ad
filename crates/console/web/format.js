// Numbers, sizes and times as text. What is not known is a dash.

const known = (format) => (value) => (value == null ? "–" : format(value));
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const two = (value) => String(value).padStart(2, "0");

export const number = known(whole.format);
export const compact = known(short.format);
export const rate = known((value) => (value > 0 && value < 10 ? value.toFixed(1) : whole.format(value)));
export const counted = (count, thing) => `${number(count)} ${thing}${count === 1 ? "" : "s"}`;
export const capital = (text) => text.replace(/^[a-z]+\b(?![.\-_])/, (word) => word[0].toUpperCase() + word.slice(1));

/** Null if one of the values is not known. */
export const sum = (values) => (values.some((it) => it == null) ? null : values.reduce((a, b) => a + b, 0));

export const bytes = known((value) => {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, value)) / 10));
  const amount = value / 1024 ** power;
  return `${amount.toFixed(power && amount < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
});

const TIME_UNITS = [[86_400_000, "day"], [3_600_000, "hour"], [60_000, "minute"], [1000, "second"]];

/** Rounded, for a time that was measured. */
export const duration = known((ms) => {
  const [size, name] = TIME_UNITS.find(([size]) => ms >= 2 * size || ms === size) ?? TIME_UNITS.at(-1);
  return counted(Math.round(Math.max(0, ms) / size), name);
});

/** In the largest unit that leaves no rest. A setting is shown so: 60 hours are not 3 days. */
export const exactDuration = known((ms) => {
  const [size, name] = TIME_UNITS.find(([size]) => ms >= size && ms % size === 0) ?? [1, "millisecond"];
  return counted(ms / size, name);
});

export function exactBytes(value) {
  const units = ["T", "G", "M", "K"].flatMap((it, at) => [[1024 ** (4 - at), `${it}iB`], [1000 ** (4 - at), `${it}B`]]);
  const [size, name] = units.find(([size]) => value >= size && value % size === 0) ?? [];
  return size ? `${number(value / size)} ${name}` : value < 1024 ? counted(value, "byte") : `about ${bytes(value)}`;
}

export function clock(ms, hasSeconds = true) {
  const at = new Date(ms);
  return `${two(at.getHours())}:${two(at.getMinutes())}${hasSeconds ? `:${two(at.getSeconds())}` : ""}`;
}

export function day(ms) {
  const at = new Date(ms);
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
}

/** In the browser's time zone. Takes milliseconds or RFC 3339. */
export const time = known((value) => {
  const at = new Date(value);
  if (value === -1) return "–";
  if (Number.isNaN(at.getTime())) return String(value);
  return `${day(at)} ${clock(at)}.${String(at.getMilliseconds()).padStart(3, "0")}`;
});
