/* SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-or-later
 *
 * A plugin for an emulated secondary VM. A checkpoint replaces its memory, but QEMU keeps the code that it has translated from the former
 * content (colo_flush_ram_cache in migration/ram.c). This plugin discards that code each time a checkpoint stops the VM.
 *
 * The plugin interface has no event for that, so it calls three functions that QEMU exports for its own modules. If one is missing, QEMU
 * does not start, and the VM is not protected.
 */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

void *qemu_add_vm_change_state_handler(void (*handler)(void *opaque, bool running, int state), void *opaque);
bool migration_incoming_in_colo_state(void);
void tb_flush__exclusive_or_serial(void);

int qemu_plugin_version = 7;

/* QEMU calls this after it has paused all processors. */
static void on_state_change(void *opaque, bool running, int state)
{
    if (!running && migration_incoming_in_colo_state()) {
        tb_flush__exclusive_or_serial();
    }
}

int qemu_plugin_install(uint64_t id, const void *info, int argc, char **argv)
{
    qemu_add_vm_change_state_handler(on_state_change, NULL);
    return 0;
}
