namespace Colo.VmKeeper;

internal static class Ip
{
    /// <param name="arguments">Split at spaces. The rules of the spec allow none in a name.</param>
    public static Task<string> RunAsync(string arguments, CancellationToken token) => Tool.RunAsync("ip", arguments.Split(' '), token);
}
