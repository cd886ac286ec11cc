# A boot sector that suspends the machine to RAM when it receives a byte on the serial port. The BIOS reboots when it wakes.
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
        mov     $0x2400, %ax            # SLP_EN, and the sleep type of S3
        mov     $0x604, %dx             # PM1a_CNT
        out     %ax, %dx
        cli
        hlt
        .org    510
        .word   0xaa55
