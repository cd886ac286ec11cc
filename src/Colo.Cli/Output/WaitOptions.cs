using System.CommandLine;
using Colo.Contracts;

namespace Colo.Cli.Output;

internal static class WaitOptions
{
    /// <summary>A read takes milliseconds, so waiting longer than this is pointless.</summary>
    public static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(30);

    /// <summary>A switchover waits for the secondary to be in sync and for writes under way.</summary>
    public static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(60);

    public static readonly Option<Duration?> Timeout = new("--timeout")
    {
        Description = "How long to wait (default: 60s for a request, 30s for a read)",
        HelpName = "30s",
        CustomParser = result => CommonOptions.ParseTimeout(result),
    };

    public static readonly Option<bool> Wait = new("--wait")
    {
        Description = "Wait for the result. With --wait=false, only submit the request",
        DefaultValueFactory = _ => true,
    };

    public static TimeSpan? GivenTimeout(this ParseResult parsed) => parsed.GetValue(Timeout)?.Value;

    public static TimeSpan TimeoutOfReading(this ParseResult parsed) => parsed.GivenTimeout() ?? ReadTimeout;

    public static TimeSpan TimeoutOfRequest(this ParseResult parsed) => parsed.GivenTimeout() ?? RequestTimeout;
}
