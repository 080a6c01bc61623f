# The clock functions of a traced process. `vdso.rs` copies them into its vDSO, and relies on the offsets below.
ordeal_clock_stub:
.Lstub_start:
.Lstub_since:    .quad 0
.Lstub_offset:   .quad 0
.Lstub_drift:    .quad 0
.Lstub_period:   .quad 0
.Lstub_original: .quad 0

# int clock_gettime(clockid_t clock, struct timespec *time)
.org .Lstub_start + 64
.Lstub_clock_gettime:
    endbr64
    push rdi
    push rsi
    push rsi                            # aligns the stack
    lea rax, [rip + .Lstub_start]
    add rax, [rip + .Lstub_original]
    call rax
    pop rsi
    pop rsi
    pop rdi
    test eax, eax
    jnz .Lstub_return
    cmp edi, 0                          # CLOCK_REALTIME
    je .Lstub_shift
    cmp edi, 5                          # CLOCK_REALTIME_COARSE
    je .Lstub_shift
    cmp edi, 11                         # CLOCK_TAI
    jne .Lstub_return
.Lstub_shift:
    imul r8, [rsi], 1000000000
    add r8, [rsi + 8]                   # the true time
    mov r9, r8
    sub r9, [rip + .Lstub_since]        # the time since the fault began
    mov rcx, [rip + .Lstub_period]
    jrcxz .Lstub_add
    mov rax, r9
    cqo
    idiv rcx
    test al, 1
    jnz .Lstub_succeed
.Lstub_add:
    mov rax, r9
    imul qword ptr [rip + .Lstub_drift]
    shrd rax, rdx, 32
    add rax, [rip + .Lstub_offset]
    add rax, r8
    jns .Lstub_store
    xor eax, eax                        # no clock is before 1970
.Lstub_store:
    xor edx, edx
    mov ecx, 1000000000
    div rcx
    mov [rsi], rax
    mov [rsi + 8], rdx
.Lstub_succeed:
    xor eax, eax
.Lstub_return:
    ret

# int gettimeofday(struct timeval *time, struct timezone *zone)
.org .Lstub_start + 256
    endbr64
    test rsi, rsi
    jz .Lstub_after_zone
    mov qword ptr [rsi], 0
.Lstub_after_zone:
    test rdi, rdi
    jz .Lstub_after_time
    push rdi
    mov rsi, rdi
    xor edi, edi
    call .Lstub_clock_gettime
    pop rdi
    mov rax, [rdi + 8]
    xor edx, edx
    mov ecx, 1000
    div rcx
    mov [rdi + 8], rax
.Lstub_after_time:
    xor eax, eax
    ret

# time_t time(time_t *copy)
.org .Lstub_start + 384
    endbr64
    push rdi
    sub rsp, 16
    mov rsi, rsp
    xor edi, edi
    call .Lstub_clock_gettime
    pop rax
    pop rdi
    pop rdi
    test rdi, rdi
    jz .Lstub_after_copy
    mov [rdi], rax
.Lstub_after_copy:
    ret
.org .Lstub_start + 448
