# A boot sector that prints a login prompt on the serial port.
        .code16
        xor     %ax, %ax
        mov     %ax, %ds
        mov     $prompt, %si
        mov     $end - prompt, %cx
        mov     $0x3f8, %dx
        rep outsb
idle:   hlt
        jmp     idle
prompt: .ascii  "\r\nguest login: "
end:
        .org    510
        .word   0xaa55
