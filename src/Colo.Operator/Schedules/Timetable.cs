using Cronos;
using NodaTime;
using NodaTime.TimeZones;

namespace Colo.Operator.Schedules;

/// <summary>A cron expression in a time zone. NodaTime brings the rules of the zones, because the operator's image has none.</summary>
internal sealed class Timetable
{
    /// <summary>A time that the change to daylight saving skips is due right after it. A time that occurs twice is due once.</summary>
    private static readonly ZoneLocalMappingResolver Resolver =
        Resolvers.CreateMappingResolver(Resolvers.ReturnEarlier, Resolvers.ReturnStartOfIntervalAfter);

    private readonly CronExpression cron;
    private readonly DateTimeZone zone;

    private Timetable(CronExpression cron, DateTimeZone zone) => (this.cron, this.zone) = (cron, zone);

    /// <summary>A day must then match both fields. A CronJob would run if either matches.</summary>
    public bool RestrictsBothDays { get; private init; }

    /// <exception cref="FormatException">The message names the field and what to do.</exception>
    public static Timetable Parse(string cron, string timeZone)
    {
        DateTimeZone zone = DateTimeZoneProviders.Tzdb.GetZoneOrNull(timeZone.Trim())
            ?? throw new FormatException($"spec.timeZone: '{timeZone}' is unknown. Use an IANA name such as Europe/Berlin.");

        // A YAML block scalar ends with a line break.
        string[] fields = cron.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries);
        if (cron.Contains("TZ=", StringComparison.Ordinal))
        {
            throw new FormatException("spec.cron must not name a time zone. Set spec.timeZone instead.");
        }

        CronExpression expression;
        try
        {
            expression = CronExpression.Parse(string.Join(' ', fields), CronFormat.Standard);
        }
        catch (Exception e) when (e is FormatException or ArgumentException or MissingSeedException)
        {
            throw new FormatException($"spec.cron must have five fields, such as '30 2 * * *'. {e.Message}", e);
        }

        return expression.GetNextOccurrence(DateTime.UnixEpoch) switch
        {
            null => throw new FormatException("spec.cron names a date that does not exist."),
            { Second: not 0 } => throw new FormatException("spec.cron may be due at most once a minute."),
            _ => new(expression, zone) { RestrictsBothDays = fields is [_, _, not ("*" or "?" or "*/1"), _, not ("*" or "?" or "*/1")] },
        };
    }

    /// <summary>The first due time after this one.</summary>
    public DateTimeOffset Next(DateTimeOffset after)
    {
        DateTime local = DateTime.SpecifyKind(LocalTimeOf(after), DateTimeKind.Utc);
        while (cron.GetNextOccurrence(local) is { } candidate)
        {
            DateTimeOffset due = zone.ResolveLocal(LocalDateTime.FromDateTime(candidate), Resolver).ToInstant().ToDateTimeOffset();
            if (due > after)
            {
                return due;
            }

            local = candidate;
        }

        return DateTimeOffset.MaxValue;
    }

    /// <summary>The last due time that is after the first argument and not after the second. Null if there is none.</summary>
    public DateTimeOffset? Latest(DateTimeOffset after, DateTimeOffset now)
    {
        // The search begins near the end, because a schedule may have missed a million runs.
        TimeSpan window = TimeSpan.FromMinutes(1);
        while (window < now - after && Next(now - window) > now)
        {
            window *= 2;
        }

        DateTimeOffset? latest = null;
        for (DateTimeOffset due = Next(window < now - after ? now - window : after); due <= now; due = Next(due))
        {
            latest = due;
        }

        return latest;
    }

    /// <summary>The local days since 1970 that have a run.</summary>
    public IEnumerable<DateTime> DueDays()
    {
        for (DateTime from = DateTime.UnixEpoch; cron.GetNextOccurrence(from, inclusive: true) is { } due; from = due.Date.AddDays(1))
        {
            yield return due.Date;
        }
    }

    public int RunsOnADueDay()
    {
        DateTime day = DueDays().First();
        return cron.GetOccurrences(day, day.AddDays(1)).Count();
    }

    public DateTime LocalTimeOf(DateTimeOffset time) => Instant.FromDateTimeOffset(time).InZone(zone).ToDateTimeUnspecified();
}
