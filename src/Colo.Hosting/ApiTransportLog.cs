using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Hosting;

public static partial class ApiTransportLog
{
    public static ApiTransport LogTo(this ApiTransport transport, ILogger<ApiTransport> log)
    {
        transport.Reconnecting += silence => Reconnecting(log, silence.TotalSeconds);
        return transport;
    }

    [LoggerMessage(5400, LogLevel.Information, "the API server has not answered for {Seconds:F1} s, opening another connection")]
    private static partial void Reconnecting(ILogger log, double seconds);
}
