using System.Text.Json;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>One page of a list while it arrives. Only one of its objects is in memory at a time.</summary>
internal sealed class ListPage<T>(JsonBody body, ResourceType<T> type) : IDisposable
{
    private readonly ObjectScanner scanner = type.NewScanner();
    private bool hasBegun;
    private bool isInItems;

    /// <summary>Valid after the last object, like <see cref="Continue"/>.</summary>
    public string ResourceVersion { get; private set; } = string.Empty;

    public string? Continue { get; private set; }

    /// <summary>Returns null at the end of the page.</summary>
    public async ValueTask<ParsedObject<T>?> NextAsync(CancellationToken token)
    {
        try
        {
            return await ScanNextAsync(token) ? ObjectJson.Parse(scanner, type)
                : ResourceVersion.Length > 0 ? null
                : throw new JsonException("it has no resourceVersion");
        }
        catch (JsonException e)
        {
            throw new ApiException(ApiErrorKind.Malformed, $"the list of {type.Plural} is malformed: {e.Message}", inner: e);
        }
        catch (Exception e) when (ApiRequests.IsTransportFailure(e, token))
        {
            throw new ApiException(ApiErrorKind.Unreachable, $"the list of {type.Plural} broke: {Cause.Of(e)}", inner: e);
        }
    }

    public void Dispose()
    {
        body.Dispose();
        scanner.Dispose();
    }

    private async ValueTask<bool> ScanNextAsync(CancellationToken token)
    {
        if (!hasBegun)
        {
            hasBegun = true;
            await body.TakeAsync('{', token);
        }

        while (!isInItems || await body.TryTakeAsync(']', token))
        {
            isInItems = false;
            switch (await body.NextMemberAsync(token))
            {
                case null:
                    await body.SkipRestAsync(token);
                    return false;
                case "items" when await body.TryTakeAsync('[', token):
                    isInItems = true;
                    break;
                case "metadata":
                    V1ListMeta? metadata = await body.ReadAsync<V1ListMeta>(token);
                    ResourceVersion = metadata?.ResourceVersion ?? string.Empty;
                    Continue = string.IsNullOrEmpty(metadata?.ContinueProperty) ? null : metadata.ContinueProperty;
                    break;
                default:
                    await body.SkipAsync(token);
                    break;
            }
        }

        await body.TryTakeAsync(',', token);
        await body.ReadAsync(scanner, token);
        return true;
    }
}
