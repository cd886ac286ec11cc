using System.Net;
using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>
/// Sends the requests of a Kubernetes client, and gets them past an API server that has died, hangs, or waits for an election of etcd.
/// If a repeatable request gets no answer, it is sent again, and the first success counts. The first attempt is never cancelled for that,
/// so a slow API server still succeeds. Pass it as the client's last handler.
/// </summary>
/// <remarks>
/// A read of one object is repeatable, and so is a <see cref="RepeatableWrite"/>. Lists and watches are sent once, because they are costly.
/// </remarks>
public sealed class ApiTransport(TimeProvider time) : DelegatingHandler
{
    /// <summary>A further attempt replaces the second one.</summary>
    private const int MaxPendingAttempts = 4;

    /// <summary>Each connection may reach another of the usual three API servers.</summary>
    private const int MaxFailedAttempts = 3;

    private readonly ApiConnections connections = new(time);

    /// <summary>The client library has configured this handler's certificates. It sends nothing itself.</summary>
    private SocketsHttpHandler Settings =>
        InnerHandler as SocketsHttpHandler ?? throw new InvalidOperationException("the transport must be the last handler");

    public ApiTransport LogTo(ILogger<ApiTransport> log)
    {
        connections.Log = log;
        return this;
    }

    protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
    {
        if (!IsRepeatable(request))
        {
            return await connections.SendOnceAsync(Settings, request, cancellationToken);
        }

        byte[]? body = request.Content is null ? null : await request.Content.ReadAsByteArrayAsync(cancellationToken);
        List<Attempt> pending = [];
        try
        {
            return await RaceAsync(() => Start(request, body, cancellationToken), pending, cancellationToken);
        }
        finally
        {
            pending.ForEach(attempt => attempt.Abandon());
        }
    }

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            connections.Dispose();
        }

        base.Dispose(disposing);
    }

    private static bool IsRepeatable(HttpRequestMessage request) => request.Method == HttpMethod.Get
        ? request.RequestUri!.Query.Length == 0
        : request.Headers.Contains(RepeatableWrite.Header) || request.Content?.Headers.Contains(RepeatableWrite.Header) == true;

    /// <summary>
    /// An attempt may conflict with the result of another one. So a conflict counts only if every attempt was answered with one. Otherwise
    /// the write fails as if it had no answer, and the caller must read the object.
    /// </summary>
    private async Task<HttpResponseMessage> RaceAsync(Func<Attempt> start, List<Attempt> pending, CancellationToken token)
    {
        pending.Add(start());
        (bool hasConflict, bool mayBeApplied, int failures) = (false, false, 0);
        while (true)
        {
            if (await NextEndedAsync(pending, token) is not { } ended)
            {
                if (hasConflict ? throw Unanswered() : connections.TryTakeRepeat())
                {
                    mayBeApplied |= MakeRoom(pending);
                    pending.Add(start());
                }

                continue;
            }

            pending.Remove(ended);
            HttpResponseMessage response;
            try
            {
                response = await ended.TakeAsync();
            }
            catch (Exception) when (!token.IsCancellationRequested && (++failures < MaxFailedAttempts || pending.Count > 0))
            {
                mayBeApplied = true;
                if (pending.Count == 0)
                {
                    pending.Add(hasConflict ? throw Unanswered() : start());
                }

                continue;
            }

            bool isConflict = response.StatusCode is HttpStatusCode.Conflict or HttpStatusCode.UnprocessableEntity;
            bool isFailure = response.StatusCode >= HttpStatusCode.TooManyRequests;
            if (isConflict ? pending.Count == 0 && !mayBeApplied : pending.Count == 0 || !isFailure)
            {
                return response;
            }

            response.Dispose();
            (hasConflict, mayBeApplied) = (hasConflict || isConflict, mayBeApplied || isFailure);
            if (pending.Count == 0)
            {
                throw Unanswered();
            }
        }
    }

    /// <returns>Null if it is time for another attempt.</returns>
    private async Task<Attempt?> NextEndedAsync(List<Attempt> pending, CancellationToken token)
    {
        Task any = Task.WhenAny(pending.Select(attempt => attempt.Response));
        await any.WaitAsync(connections.Patience, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        token.ThrowIfCancellationRequested();
        return pending.Find(attempt => attempt.Response.IsCompleted);
    }

    /// <returns>True if an attempt was abandoned.</returns>
    private static bool MakeRoom(List<Attempt> pending)
    {
        if (pending.Count < MaxPendingAttempts)
        {
            return false;
        }

        pending[1].Abandon();
        pending.RemoveAt(1);
        return true;
    }

    private static HttpRequestException Unanswered() => new("one attempt of the write had a conflict, and another got no answer");

    private Attempt Start(HttpRequestMessage original, byte[]? body, CancellationToken token)
    {
        HttpRequestMessage copy = new(original.Method, original.RequestUri)
        {
            Version = original.Version,
            VersionPolicy = original.VersionPolicy,
            Content = body is null ? null : new ByteArrayContent(body),
        };
        copy.Content?.Headers.ContentType = original.Content!.Headers.ContentType;
        foreach ((string name, IEnumerable<string> values) in original.Headers)
        {
            copy.Headers.TryAddWithoutValidation(name, values);
        }

        CancellationTokenSource cancel = CancellationTokenSource.CreateLinkedTokenSource(token);
        return new(connections.SendTimedAsync(Settings, copy, cancel.Token), cancel);
    }

    private sealed record Attempt(Task<HttpResponseMessage> Response, CancellationTokenSource Cancel)
    {
        public async Task<HttpResponseMessage> TakeAsync()
        {
            using (Cancel)
            {
                return await Response;
            }
        }

        public void Abandon() => _ = AbandonAsync();

        private async Task AbandonAsync()
        {
            await Cancel.CancelAsync();
            await ApiSockets.CloseAsync(TakeAsync());
        }
    }
}
