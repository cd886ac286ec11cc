using Colo.Contracts;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;
using Duration = Google.Protobuf.WellKnownTypes.Duration;

namespace Colo.Control;

/// <summary>
/// Validates an agent's report on arrival. Numbers out of range would crash the control plane later, and long texts would make the volume's
/// object too large to store.
/// </summary>
internal static class ReportCheck
{
    /// <summary>A volume's status holds a few such texts for each of its nodes.</summary>
    public const int MaxTextLength = VolumeStatus.MaxTextLength;

    /// <summary>Exceeds any real disk size, term or revision.</summary>
    public const long MaxNumber = 1L << 60;

    /// <summary>The largest volume. The sizes of all volumes that an agent can report add up without overflow.</summary>
    public const long MaxVolumeBytes = 64L << 40;

    /// <summary>
    /// The agent repeats these limits from the spec, and the control plane only compares them. If a large value were rejected, a tenant
    /// could make an honest agent count as unreachable.
    /// </summary>
    private static readonly string[] SpecLimits = ["resync_max_bytes_per_second", "max_bytes_per_second", "buffer_limit_bytes"];

    private static readonly long MaxSeconds = (long)TimeSpan.FromDays(36_500).TotalSeconds;

    /// <summary>Validates a report and truncates its strings.</summary>
    /// <exception cref="InvalidDataException">A number or a time is out of range.</exception>
    public static void Require(IMessage report)
    {
        if (report is VolumeStatus volume)
        {
            CheckVolume(volume);
        }

        foreach (FieldDescriptor field in report.Descriptor.Fields.InDeclarationOrder())
        {
            if (field.IsRepeated)
            {
                foreach (IMessage each in ((System.Collections.IEnumerable)field.Accessor.GetValue(report)).OfType<IMessage>())
                {
                    Require(each);
                }

                continue;
            }

            switch (field.Accessor.GetValue(report))
            {
                case string text when Cut(text) is var cut && !ReferenceEquals(cut, text):
                    field.Accessor.SetValue(report, cut);
                    break;
                case long and >= 0 when SpecLimits.Contains(field.Name, StringComparer.Ordinal):
                    break;
                case long number and (< 0 or > MaxNumber):
                    throw Impossible(field, number);
                case double number when !double.IsFinite(number):
                    throw Impossible(field, number);
                case Timestamp time when time.Seconds < 0 || time.Seconds > DateTimeOffset.MaxValue.ToUnixTimeSeconds()
                    || !IsFraction(time.Nanos):
                    throw Impossible(field, time.Seconds);
                case Duration time when time.Seconds < 0 || time.Seconds > MaxSeconds || !IsFraction(time.Nanos):
                    throw Impossible(field, time.Seconds);
                case Timestamp or Duration:
                    break;
                case IMessage inner:
                    Require(inner);
                    break;
            }
        }
    }

    /// <summary>Also used for the error message of a failed agent call.</summary>
    public static string Cut(string text) => Printable.Of(text, MaxTextLength);

    /// <summary>Users open the endpoints that a status names. An endpoint that is not named after the volume is dropped.</summary>
    private static void CheckVolume(VolumeStatus volume)
    {
        if (volume.SizeBytes > MaxVolumeBytes)
        {
            throw Impossible(VolumeStatus.Descriptor.Fields[VolumeStatus.SizeBytesFieldNumber], volume.SizeBytes);
        }

        if (volume.Endpoints is { } endpoints)
        {
            string unix = $"nbd+unix:///{volume.Uid}?socket=";
            string tcp = endpoints.GuestTcp.StartsWith("nbds:", StringComparison.Ordinal) ? "nbds://" : "nbd://";
            endpoints.GuestUnix = KeepIfMatches(endpoints.GuestUnix, unix, $"/{volume.Uid}.sock", "/._-+@~");
            endpoints.VmView = KeepIfMatches(endpoints.VmView, unix, $"/{volume.Uid}-vmview.sock", "/._-+@~");
            endpoints.GuestTcp = KeepIfMatches(endpoints.GuestTcp, tcp, $"/{volume.Uid}", "._-:[]");
        }
    }

    private static string KeepIfMatches(string uri, string start, string end, string punctuation) =>
        uri.Length >= start.Length + end.Length && uri.Length <= MaxTextLength
        && uri.StartsWith(start, StringComparison.Ordinal) && uri.EndsWith(end, StringComparison.Ordinal)
        && uri[start.Length..^end.Length].All(c => char.IsLetterOrDigit(c) || punctuation.Contains(c, StringComparison.Ordinal))
            ? uri
            : "";

    private static bool IsFraction(int nanoseconds) => nanoseconds is >= 0 and < 1_000_000_000;

    private static InvalidDataException Impossible(FieldDescriptor field, object value) =>
        new(FormattableString.Invariant($"it reports {field.Name} {value}, which is out of range"));
}
