using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>Passes reads, writes and the read timeout to another stream, which it does not own.</summary>
internal abstract class ForwardingStream : DuplexStream
{
    public override bool CanTimeout => Inner.CanTimeout;

    public override int ReadTimeout { get => Inner.ReadTimeout; set => Inner.ReadTimeout = value; }

    protected abstract Stream Inner { get; }

    public override int Read(Span<byte> buffer) => Inner.Read(buffer);

    public override void Write(ReadOnlySpan<byte> buffer) => Inner.Write(buffer);

    public override void Flush() => Inner.Flush();
}
