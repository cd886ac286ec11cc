namespace Colo.Testing;

/// <summary>A guest that changes its buffer while it is written, as swap and some filesystems do.</summary>
public static class RestlessWriter
{
    private const string Script = """
        import mmap, nbd, os, random, sys
        target, size = sys.argv[1], int(sys.argv[2])
        buffer, parent = mmap.mmap(-1, 256 << 10), os.getpid()
        if os.fork() == 0:
            while os.getppid() == parent:
                buffer[::512] = os.urandom(512)
            os._exit(0)
        if target.startswith('nbd'):
            client = nbd.NBD()
            client.connect_uri(target)
            write, flush = client.pwrite, client.flush
        else:
            device = os.open(target, os.O_RDWR | os.O_DIRECT)
            write, flush = lambda data, offset: os.pwrite(device, data, offset), lambda: os.fsync(device)
        overlaps = 0
        while overlaps < 300:
            length, before = random.choice([4096, 8192, 65536, len(buffer)]), buffer[0]
            write(memoryview(buffer)[:length], random.randrange(0, size - length, 4096))
            overlaps += buffer[0] != before
        flush()
        """;

    /// <param name="target">An NBD URI, or a device for direct I/O.</param>
    /// <param name="sizeBytes">The writes stay below this offset.</param>
    public static async Task RunAsync(string target, long sizeBytes) =>
        (await Tool.RunAsync("/usr/bin/python3", "-c", Script, target, $"{sizeBytes}")).EnsureSuccess();
}
