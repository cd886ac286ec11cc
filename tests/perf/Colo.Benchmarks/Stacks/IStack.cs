namespace Colo.Benchmarks.Stacks;

/// <summary>The target of a load: a unix socket and an export name.</summary>
internal sealed record NbdTarget(string Socket, string Export)
{
    public string Uri => $"nbd+unix:///{Export}?socket={Socket}";
}

/// <summary>The server processes that serve one disk.</summary>
internal interface IStack : IAsyncDisposable
{
    string Name { get; }

    /// <summary>The arguments with which fio reaches the disk.</summary>
    IReadOnlyList<string> FioTarget { get; }

    /// <summary>Every process whose CPU and memory belong to serving this disk.</summary>
    IReadOnlyList<int> ServerPids { get; }
}

internal interface INbdStack : IStack
{
    NbdTarget Target { get; }

    IReadOnlyList<string> IStack.FioTarget => ["--ioengine=nbd", $"--uri={Target.Uri}"];
}

/// <summary>A stack whose writes go to two disks, and whose secondary buffers what a checkpoint drops.</summary>
internal interface IReplicatedStack : INbdStack
{
    /// <summary>The guest must be stopped during a checkpoint: QEMU 7.2's secondary aborts when a write meets it.</summary>
    bool NeedsStoppedGuest { get; }

    /// <summary>Takes a checkpoint on both sides.</summary>
    Task CheckpointAsync();

    /// <summary>Bytes that the secondary's buffers (hidden and active disk) take on their medium now.</summary>
    long BufferBytes();
}

/// <summary>A stack that continues with one copy after a fault, and would then look faster.</summary>
internal interface IProtectedStack : IStack
{
    /// <summary>Throws if the secondary is not in sync.</summary>
    Task CheckProtectedAsync();
}
