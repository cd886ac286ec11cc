namespace Colo.Testing.Disks;

/// <summary>The current faults of a disk. They do not affect requests that a real kernel would answer from its caches.</summary>
internal sealed class DiskFaults : IDisposable
{
    private readonly ManualResetEventSlim answers = new(initialState: true);

    /// <summary>Prevents that a request begins a hang after <see cref="GoOn"/> has returned. Nothing would end that hang.</summary>
    private readonly Lock gate = new();
    private Func<int, bool>? hangsAtFile;

    public bool IsHanging => !answers.IsSet;

    /// <summary>Fails every request with EIO.</summary>
    public bool Fails { get; set; }

    /// <summary>Fails writes with EROFS, as ext4 does after it has aborted its journal.</summary>
    public bool IsReadOnly { get; set; }

    /// <summary>Fails only flushes.</summary>
    public bool FailsFlushes { get; set; }

    /// <summary>Fails flushes of files, but not of directories.</summary>
    public bool FailsFileFlushes { get; set; }

    /// <summary>Gets a read, write or flush, and a descriptor of its file. Returns true to fail it.</summary>
    public Func<FuseOpcode, int, bool>? FailsFile { get; set; }

    /// <summary>No request is answered.</summary>
    public void Hang() => answers.Reset();

    /// <summary>Begins to hang at the first read, write or flush of a file whose descriptor matches.</summary>
    public void HangAt(Func<int, bool> matches) => hangsAtFile = matches;

    public void GoOn()
    {
        lock (gate)
        {
            hangsAtFile = null;
            answers.Set();
        }
    }

    /// <returns>0, or the errno that fails the request.</returns>
    public int Meet(FuseOpcode opcode, int descriptor)
    {
        if (!ReachesDisk(opcode))
        {
            return 0;
        }

        bool isFileAccess = opcode is FuseOpcode.Read or FuseOpcode.Write or FuseOpcode.Fsync;
        lock (gate)
        {
            if (isFileAccess && hangsAtFile?.Invoke(descriptor) == true)
            {
                Hang();
            }
        }

        answers.Wait();
        bool fails = Fails || opcode switch
        {
            FuseOpcode.Fsync => FailsFlushes || FailsFileFlushes,
            FuseOpcode.FsyncDirectory => FailsFlushes,
            _ => false,
        };
        fails |= isFileAccess && FailsFile?.Invoke(opcode, descriptor) == true;
        return fails ? Posix.EIO : IsReadOnly && opcode == FuseOpcode.Write ? Posix.EROFS : 0;
    }

    public void Dispose() => answers.Dispose();

    private static bool ReachesDisk(FuseOpcode opcode) =>
        opcode is FuseOpcode.Read or FuseOpcode.Write or FuseOpcode.Fsync or FuseOpcode.FsyncDirectory
        or FuseOpcode.Create or FuseOpcode.MakeDirectory or FuseOpcode.Unlink or FuseOpcode.RemoveDirectory
        or FuseOpcode.Rename or FuseOpcode.Rename2
        or FuseOpcode.SetAttributes or FuseOpcode.Fallocate;
}
