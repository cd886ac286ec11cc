const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export function size(bytes: number): string {
    const power = Math.min(UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
    const value = bytes / 1024 ** power;
    return `${Number(value.toFixed(value < 10 ? 1 : 0))}\u00a0${UNITS[power]}`;
}

export function span(milliseconds: number): string {
    const seconds = Math.max(0, Math.round(milliseconds / 1000));
    if (seconds < 120) return `${seconds} s`;
    if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
    return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`;
}

export const ago = (time: string): string => `${span(Date.now() - Date.parse(time))} ago`;

export const count = (number: number, noun: string): string => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

/** The product's messages are parts of sentences. Their first word may be a name, which keeps its case. */
export const sentence = (message: string): string =>
    message.replace(/^(the|a|an|each|there|snapshots|it|its|no|this|valid) /, capital).replace(/[^.]$/, "$&.");

/** Turns a name such as NotProtected into words. */
export const words = (name: string): string =>
    /^([A-Z][a-z]+)+$/.test(name) ? name.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`) : name;

const capital = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);
