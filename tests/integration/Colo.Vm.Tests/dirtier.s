# A boot sector that changes each page from 1 MiB to 13 MiB without end. It prints B when it boots, and a dot for every 256th round.
        .code16
        cli
        xor     %ax, %ax
        mov     %ax, %ds
        mov     $0x3f8, %dx
        mov     $'B', %al
        out     %al, %dx
        mov     $2, %al                 # the gate A20
        out     %al, $0x92
        lgdt    table
        mov     %cr0, %eax
        or      $1, %al
        mov     %eax, %cr0
        mov     $8, %ax
        mov     %ax, %ds

round:  mov     $0x100000, %ebx
1:      orl     $1, (%ebx)              # QEMU sends a page of zeroes in a few bytes
        add     $4096, %ebx
        cmp     $0xd00000, %ebx
        jb      1b
        inc     %cx
        test    $0xff, %cx
        jnz     round
        mov     $'.', %al
        out     %al, %dx
        jmp     round

table:  .word   15                      # the first descriptor is unused, so it holds the table's own size and address
        .long   table
        .word   0
        .quad   0x00cf92000000ffff      # 4 GiB of data
        .org    510
        .word   0xaa55
