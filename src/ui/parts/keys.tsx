import type { JSX } from "preact";
import { useState } from "preact/hooks";

/** Keysyms of X11. */
const [SHIFT, CTRL, ALT, SUPER, TAB, ENTER, ESCAPE, DELETE, F1] = [0xffe1, 0xffe3, 0xffe9, 0xffeb, 0xff09, 0xff0d, 0xff1b, 0xffff, 0xffbe];

/** The user's own system or browser would take these. */
const CHORDS: Record<string, number[]> = {
    "Ctrl-Alt-Del": [CTRL, ALT, DELETE],
    "Ctrl-Alt-F1": [CTRL, ALT, F1],
    "Ctrl-Alt-F2": [CTRL, ALT, F1 + 1],
    "Ctrl-Shift-Esc": [CTRL, SHIFT, ESCAPE],
    "Alt-Tab": [ALT, TAB],
    "Alt-F4": [ALT, F1 + 3],
    Windows: [SUPER],
};

/** QEMU passes one key event on each 10 ms, and a capital letter has four. */
const KEY_MILLISECONDS = 50;
const MAX_TYPED = 4096;

const SPECIAL: Record<string, number> = { "\n": ENTER, "\t": TAB };

const keysOf = (character: string): number[] => [
    ...(/[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(character) ? [SHIFT] : []),
    SPECIAL[character] ?? character.charCodeAt(0),
];

/** A guest shares no clipboard, so pasted text is typed. */
export function Keys({ press }: { press: (keys: number[]) => void }): JSX.Element {
    const [state, setState] = useState("");
    const type = async (event: ClipboardEvent): Promise<void> => {
        event.preventDefault();
        const text = (event.clipboardData?.getData("text") ?? "").replaceAll("\r\n", "\n");
        const foreign = /[^ -~\n\t]/u.exec(text)?.[0];
        if (foreign) return setState(`Nothing was typed, because a US keyboard has no “${foreign}”.`);
        if (text.length > MAX_TYPED) return setState(`Nothing was typed, because the text has more than ${MAX_TYPED} characters.`);
        setState("Typing…");
        for (const character of text) {
            press(keysOf(character));
            await new Promise((resolve) => setTimeout(resolve, KEY_MILLISECONDS));
        }
        setState("It was typed as on a US keyboard.");
    };
    return (
        <div class="buttons keys">
            {Object.entries(CHORDS).map(([name, keys]) => (
                <button type="button" class="quiet" key={name} onClick={() => press(keys)}>
                    {name}
                </button>
            ))}
            <input aria-label="Paste" placeholder="Paste text to type" value="" disabled={state === "Typing…"} onPaste={type} />
            <span class="muted">{state}</span>
        </div>
    );
}
