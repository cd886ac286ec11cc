using System.Text.Json;
using Colo.Contracts;

namespace Colo.Kubernetes;

internal sealed class WatchStream<T>(JsonBody body, ResourceType<T> type) : IDisposable
{
    private readonly ObjectScanner scanner = type.NewScanner();

    /// <summary>Returns null at the end of the stream and after the idle timeout.</summary>
    public async ValueTask<WatchEvent<T>?> NextAsync(CancellationToken token)
    {
        try
        {
            scanner.Reset();
            string? kind = null;
            await body.TakeAsync('{', token);
            while (await body.NextMemberAsync(token) is { } member)
            {
                if (member == "type")
                {
                    kind = await body.ReadAsync<string>(token);
                }
                else
                {
                    await (member == "object" ? body.ReadAsync(scanner, token) : body.SkipAsync(token));
                }
            }

            return ToEvent(kind);
        }
        catch (EndOfStreamException)
        {
            return null;
        }
        catch (JsonException e)
        {
            throw new ApiException(ApiErrorKind.Malformed, $"a watch of {type.Plural} sent a malformed event: {e.Message}", inner: e);
        }
        catch (Exception e) when (ApiRequests.IsTransportFailure(e, token))
        {
            throw new ApiException(ApiErrorKind.Unreachable, $"the watch of {type.Plural} broke: {Cause.Of(e)}", inner: e);
        }
    }

    public void Dispose()
    {
        body.Dispose();
        scanner.Dispose();
    }

    private WatchEvent<T> ToEvent(string? kind)
    {
        if (kind == "ERROR")
        {
            ApiStatus status = ApiStatus.Parse(scanner.Json);
            int code = status.Code ?? 500;
            throw new ApiException(
                ApiException.KindOf(code, status.Reason), $"watch of {type.Plural}: {status.Message}", code, status.Reason);
        }

        string version = scanner.Identity.ResourceVersion;
        return kind switch
        {
            _ when version.Length == 0 => throw new JsonException("it has no resourceVersion"),
            "BOOKMARK" => new(version),
            "DELETED" => new(version, Deleted: ObjectKey.Of(scanner.Identity)),
            "ADDED" or "MODIFIED" => new(version, Applied: ObjectJson.Parse(scanner, type)),
            _ => throw new JsonException("unknown event type"),
        };
    }
}
