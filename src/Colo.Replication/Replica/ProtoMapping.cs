using Colo.Contracts;
using Google.Protobuf.WellKnownTypes;

namespace Colo.Replication;

internal static class ProtoMapping
{
    public static ReplicaError? ToProto(LatchedError? error) => error is null
        ? null
        : new()
        {
            Number = (int)error.Number,
            Name = error.Number.ToString(),
            Message = error.Message,
            When = error.When.ToTimestamp(),
        };

    public static ResyncReport? ToProto(ResyncProgress? progress) =>
        progress is not { State: ResyncState.Copying }
            ? null
            : new()
            {
                TotalBytes = progress.TotalBytes,
                DoneBytes = progress.DoneBytes,
                BytesPerSecond = progress.BytesPerSecond,
                Mode = progress.Mode == AttachMode.Full ? ResyncMode.Full : ResyncMode.Bitmap,
                Started = progress.Started.ToTimestamp(),
                Obstacle = progress.Failure ?? "",
            };

    /// <summary>Returns an empty report if no verify has run, which shows that this agent supports verify.</summary>
    public static VerifyReport ToProto(VerifyProgress? progress, long bytesPerSecond)
    {
        if (progress is null)
        {
            return new();
        }

        VerifyReport mapped = new()
        {
            Id = progress.Id,
            State = progress.State,
            CheckedBytes = progress.CheckedBytes,
            TotalBytes = progress.TotalBytes,
            DifferentBytes = progress.DifferentBytes,
            RepairedBytes = progress.RepairedBytes,
            SingleCopy = progress.IsOfSingleCopy,
            Started = progress.Started.ToTimestamp(),
            Ended = progress.Ended is { } ended ? ended.ToTimestamp() : null,
            Message = progress.Failure ?? "",
            MaxBytesPerSecond = bytesPerSecond,
        };
        if (progress.FirstDifference is { } first)
        {
            mapped.FirstDifference = first;
        }

        return mapped;
    }

    public static CheckpointReply ToProto(CheckpointReport report) => new()
    {
        Sequence = report.Epoch,
        Pause = report.Pause.ToDuration(),
        Time = report.When.ToTimestamp(),
    };

    public static void Fill(VolumeStatus status, CheckpointReport? last)
    {
        if (last is not null)
        {
            status.LastCheckpoint = last.When.ToTimestamp();
            status.LastPause = last.Pause.ToDuration();
        }
    }
}
