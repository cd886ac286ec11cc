namespace Colo.Kubernetes;

public static class ExpectedRefusals
{
    /// <summary>Returns null if the request fails for one of these reasons.</summary>
    public static async Task<T?> OrNullAsync<T>(this Task<T> request, params ApiErrorKind[] expected)
        where T : class
    {
        try
        {
            return await request;
        }
        catch (ApiException e) when (expected.Contains(e.Kind))
        {
            return null;
        }
    }
}
