# A boot sector that reports a panic to QEMU's pvpanic device when it receives a byte on the serial port.
        .code16
        sti
        mov     $'B', %al
        mov     $0x3f8, %dx
        out     %al, %dx
        mov     $0x3fd, %dx             # the line status
idle:   hlt
        in      %dx, %al
        and     $1, %al
        jz      idle
        mov     $0x505, %dx
        out     %al, %dx
        cli
        hlt
        .org    510
        .word   0xaa55
