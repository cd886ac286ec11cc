/** The part of noVNC's API that the page uses. */
declare module "@novnc/novnc" {
    export default class Rfb extends EventTarget {
        constructor(target: HTMLElement, channel: WebSocket);
        scaleViewport: boolean;
        background: string;
        disconnect(): void;
        focus(): void;
        sendKey(keysym: number, code: string | null, down?: boolean): void;
    }
}

/** esbuild bundles the style sheets. */
declare module "*.css" {}
