using System.Buffers;
using System.Text.Json;

namespace Colo.Kubernetes;

/// <summary>
/// Reads the body of a response value by value, and disposes the response. Throws <see cref="EndOfStreamException"/> if the body ends or is
/// silent for <paramref name="idle"/>, and <see cref="JsonException"/> if it is no JSON.
/// </summary>
internal sealed class JsonBody(HttpResponseMessage response, TimeSpan idle, TimeProvider time) : IDisposable
{
    private const int BufferBytes = 16 << 10;

    /// <summary>Enough for the members around the objects. The longest is a list's continue token.</summary>
    private const int MaxEnvelopeBytes = 16 << 10;

    private readonly ObjectScanner envelope = new(MaxEnvelopeBytes, []);
    private byte[] buffer = ArrayPool<byte>.Shared.Rent(BufferBytes);
    private ReadOnlyMemory<byte> unread;
    private Stream? stream;

    public async ValueTask ReadAsync(ObjectScanner scanner, CancellationToken token)
    {
        scanner.Reset();
        while (!scanner.IsComplete)
        {
            await FillAsync(token);
            unread = unread[scanner.Scan(unread.Span)..];
        }
    }

    /// <summary>Reads a small value.</summary>
    public async ValueTask<T?> ReadAsync<T>(CancellationToken token)
    {
        await ReadAsync(envelope, token);
        return JsonSerializer.Deserialize<T>(envelope.Json, ObjectJson.Options);
    }

    public ValueTask SkipAsync(CancellationToken token) => ReadAsync(envelope, token);

    /// <summary>Returns the name of the next member of an object, or null at the object's end.</summary>
    public async ValueTask<string?> NextMemberAsync(CancellationToken token)
    {
        if (await TryTakeAsync('}', token))
        {
            return null;
        }

        await TryTakeAsync(',', token);
        string name = await ReadAsync<string>(token) ?? throw new JsonException("a member has no name");
        await TakeAsync(':', token);
        return name;
    }

    public async ValueTask TakeAsync(char expected, CancellationToken token)
    {
        if (!await TryTakeAsync(expected, token))
        {
            throw new JsonException($"'{expected}' is missing");
        }
    }

    public async ValueTask<bool> TryTakeAsync(char expected, CancellationToken token)
    {
        do
        {
            await FillAsync(token);
            unread = unread.TrimStart(" \t\r\n"u8);
        }
        while (unread.IsEmpty);

        bool isNext = unread.Span[0] == expected;
        unread = isNext ? unread[1..] : unread;
        return isNext;
    }

    /// <summary>Otherwise the server would see a cancelled request.</summary>
    public async ValueTask SkipRestAsync(CancellationToken token)
    {
        while (await ReceiveAsync(token))
        {
            unread = default;
        }
    }

    public void Dispose()
    {
        stream?.Dispose();
        response.Dispose();
        envelope.Dispose();
        if (Interlocked.Exchange(ref buffer, []) is { Length: > 0 } rented)
        {
            ArrayPool<byte>.Shared.Return(rented);
        }
    }

    private async ValueTask FillAsync(CancellationToken token)
    {
        if (unread.IsEmpty && !await ReceiveAsync(token))
        {
            throw new EndOfStreamException("the answer ends early");
        }
    }

    private async ValueTask<bool> ReceiveAsync(CancellationToken token)
    {
        using CancellationTokenSource silence = new(idle, time);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(silence.Token, token);
        try
        {
            stream ??= await response.Content.ReadAsStreamAsync(either.Token);
            unread = buffer.AsMemory(0, await stream.ReadAsync(buffer, either.Token));
        }
        catch (OperationCanceledException e) when (silence.IsCancellationRequested && !token.IsCancellationRequested)
        {
            throw new EndOfStreamException("timed out", e);
        }

        return !unread.IsEmpty;
    }
}
