# A boot sector that changes its own code. In each round it patches the processor's time into an instruction, and keeps a copy in a
# register. It then runs that instruction at each of nine ticks. It prints X if the two differ, and a dot after each round.
        .code16
        xor     %ax, %ax
        mov     %ax, %ds
        sti
round:  rdtsc
        mov     %eax, %ebp
        mov     %eax, patched + 2
        mov     $9, %cx
        mov     $0x3f8, %dx
tick:   hlt
patched:
        mov     $0, %eax
        cmp     %eax, %ebp
        je      1f
        mov     $'X', %al
        out     %al, %dx
1:      loop    tick
        mov     $'.', %al
        out     %al, %dx
        jmp     round
        .org    510
        .word   0xaa55
