import type Rfb from "@novnc/novnc";

export type Channel = "screen" | "console";

/** Draws one session after another into an element. */
export interface Viewer {
    /** Returns the function that ends the session. */
    attach(socket: WebSocket): () => void;
    note?(text: string): void;
    /** Holds all keys down together. They are X11 keysyms. */
    press?(keys: number[]): void;
    dispose?(): void;
}

/** The libraries load only when they are needed. */
export const VIEWERS: Record<Channel, (element: HTMLElement) => Promise<Viewer>> = {
    async screen(element) {
        const { default: Client } = await import("@novnc/novnc");
        let rfb: Rfb | undefined;
        return {
            attach(socket) {
                const own = new Client(element, socket);
                own.scaleViewport = true;
                own.background = "black";
                own.addEventListener("connect", () => own.focus());
                rfb = own;
                return () => own.disconnect();
            },
            press(keys) {
                for (const key of keys) rfb?.sendKey(key, null, true);
                for (const key of keys.toReversed()) rfb?.sendKey(key, null, false);
                rfb?.focus();
            },
        };
    },

    /** One terminal serves all sessions, so it keeps its text if the VM moves or boots again. */
    async console(element) {
        const [{ Terminal }, { FitAddon }] = await Promise.all([import("@xterm/xterm"), import("@xterm/addon-fit")]);

        // A guest's output must not offer links.
        const terminal = new Terminal({ fontSize: 14, linkHandler: { activate: () => {} } });
        const fit = new FitAddon();
        terminal.loadAddon(fit);
        terminal.open(element);
        fit.fit();
        terminal.focus();
        const observer = new ResizeObserver(() => fit.fit());
        observer.observe(element);
        return {
            attach(socket) {
                const keys = terminal.onData((text) => socket.readyState === WebSocket.OPEN && socket.send(new TextEncoder().encode(text)));
                socket.addEventListener("message", (message) => terminal.write(new Uint8Array(message.data)));
                return () => {
                    keys.dispose();
                    socket.close();
                };
            },
            note: (text) => terminal.write(`\r\n\x1b[0;7m ${text} \x1b[0m\r\n`),
            dispose() {
                observer.disconnect();
                terminal.dispose();
            },
        };
    },
};
