# A boot sector that powers off when it gets the power button, or a byte on the serial port. It prints a dot for each tick of the timer.
        .code16
        sti
        mov     $0x602, %dx             # ACPI's PM1 enable register
        mov     $0x100, %ax             # the power button
        out     %ax, %dx
idle:   hlt
        mov     $'.', %al
        mov     $0x3f8, %dx
        out     %al, %dx
        mov     $0x3fd, %dx             # the line status
        in      %dx, %al
        and     $1, %al
        jnz     off
        mov     $0x600, %dx             # the PM1 status
        in      %dx, %ax
        and     $0x100, %ax
        jz      idle
off:    mov     $0x604, %dx             # the PM1 control
        mov     $0x2000, %ax            # enter S5
        out     %ax, %dx
        cli
        hlt
        .org    510
        .word   0xaa55
