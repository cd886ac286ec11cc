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

    private static readonly long MaxSeconds = (long)TimeSpan.FromDays(36_500).TotalSeconds;

    /// <summary>Returns the status, or a faulted one if it is invalid. The node's other volumes are not affected.</summary>
    public static VolumeStatus OrFaulted(VolumeStatus volume)
    {
        try
        {
            Require(volume);
            return volume;
        }
        catch (InvalidDataException e)
        {
            // Without a term, the replica counts as one that may hold the newest data.
            return new()
            {
                Uid = volume.Uid,
                State = ReplicaState.Faulted,
                RecordRevision = Math.Clamp(volume.RecordRevision, 0, MaxNumber),
                Fault = e.Message,
            };
        }
    }

    /// <summary>Truncates strings and clamps integers, because guests and tenants can drive those of an honest agent.</summary>
    /// <exception cref="InvalidDataException">A volume's size or a time is out of range.</exception>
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
                case long number and (< 0 or > MaxNumber):
                    field.Accessor.SetValue(report, Math.Clamp(number, 0, MaxNumber));
                    break;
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

    /// <summary>Compares a reported number, which may have been clamped, with a value of the spec.</summary>
    public static bool Matches(long reported, long wanted) => Math.Min(reported, MaxNumber) == Math.Min(wanted, MaxNumber);

    public static string Cut(string text) => Printable.Of(text, MaxTextLength);

    /// <summary>Users open the endpoints that a status names. An endpoint that is not named after the volume is dropped.</summary>
    private static void CheckVolume(VolumeStatus volume)
    {
        if (volume.SizeBytes > VolumeRules.MaxSizeBytes)
        {
            throw Impossible(VolumeStatus.Descriptor.Fields[VolumeStatus.SizeBytesFieldNumber], volume.SizeBytes);
        }

        while (volume.Checksums?.Damaged is { Count: > ChecksumReport.MaxRanges } ranges)
        {
            ranges.RemoveAt(ranges.Count - 1);
        }

        while (volume.SavedBlocks?.Ranges is { Count: > ChecksumReport.MaxRanges } ranges)
        {
            ranges.RemoveAt(ranges.Count - 1);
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
