using Microsoft.Extensions.Logging;

namespace Colo.Hosting;

public static class ProgramLog
{
    public const string Text = "text";
    public const string Json = "json";

    public static void UseProgramLog(this ILoggingBuilder logging, string format)
    {
        logging.ClearProviders();
        logging.AddFilter("Microsoft", LogLevel.Warning);
        if (format == Json)
        {
            logging.AddJsonConsole(console => console.UseUtcTimestamp = true);
            return;
        }

        logging.AddSimpleConsole(console =>
        {
            console.SingleLine = true;
            console.UseUtcTimestamp = true;
            console.TimestampFormat = "yyyy-MM-ddTHH:mm:ss.fffZ ";
        });
    }
}
