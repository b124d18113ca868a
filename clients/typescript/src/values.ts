/** Parses numbers and dates as policies do. Other text yields NaN, which fails comparisons. */

const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?$/;
const EPOCH = /^(?=\d{5})0*(\d{1,16})$/;
const TIME = String.raw`T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])(\d\d):(\d\d))`;
const DATE = new RegExp(String.raw`^(\d{4})(?:-(\d\d)(?:-(\d\d)(?:${TIME})?)?)?$`);

export function parseNumber(text: string): number {
  return NUMBER.test(text) ? Number(text) : NaN;
}

/** Returns milliseconds since the Unix epoch. */
export function parseDate(text: string): number | bigint {
  const seconds = EPOCH.exec(text)?.[1];
  if (seconds) {
    const millis = BigInt(seconds) * 1000n;
    return millis < 2n ** 63n ? millis : NaN;
  }
  const parts = DATE.exec(text);
  if (!parts) return NaN;
  const field = (n: number, fallback = 0) => Number(parts[n] ?? fallback);
  const [month, hour, minute, second] = [field(2, 1) - 1, field(4), field(5), field(6)];
  const midnight = new Date(0);
  midnight.setUTCFullYear(field(1), month, field(3, 1));
  if (midnight.getUTCMonth() !== month || hour > 24 || minute > 59 || second > 60) return NaN;
  const offset = (field(9) * 60 + field(10)) * (parts[8] === "-" ? -1 : 1);
  const fraction = Number((parts[7] ?? "").padEnd(3, "0").slice(0, 3));
  return midnight.getTime() + ((hour * 60 + minute - offset) * 60 + second) * 1000 + fraction;
}
