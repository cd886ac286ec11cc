namespace Colo.Nbd.Wire;

public static class NbdMagic
{
    /// <summary>"NBDMAGIC", first eight bytes of every server.</summary>
    public const ulong Init = 0x4e42444d41474943;

    /// <summary>"IHAVEOPT": newstyle, and before each option of the client.</summary>
    public const ulong Option = 0x49484156454F5054;

    public const ulong OptionReply = 0x0003e889045565a9;
    public const uint Request = 0x25609513;
    public const uint SimpleReply = 0x67446698;
    public const uint StructuredReply = 0x668e33ef;
    public const uint ExtendedRequest = 0x21e41c71;
    public const uint ExtendedReply = 0x6e8a278c;
}

public enum NbdOption : uint
{
    ExportName = 1,
    Abort = 2,
    List = 3,
    StartTls = 5,
    Info = 6,
    Go = 7,
    StructuredReply = 8,
    ListMetaContext = 9,
    SetMetaContext = 10,
    ExtendedHeaders = 11,
}

/// <summary>NBD_REP_*: the server's answers. The upper bit marks an error.</summary>
public enum NbdOptionReply : uint
{
    Ack = 1,
    Server = 2,
    Info = 3,
    MetaContext = 4,
    ErrorUnsupported = 0x80000001,
    ErrorPolicy = 0x80000002,
    ErrorInvalid = 0x80000003,
    ErrorPlatform = 0x80000004,
    ErrorTlsRequired = 0x80000005,
    ErrorUnknown = 0x80000006,
    ErrorShutdown = 0x80000007,
    ErrorBlockSizeRequired = 0x80000008,
    ErrorTooBig = 0x80000009,
    ErrorExtendedHeadersRequired = 0x8000000A,
}

public enum NbdInfo : ushort
{
    Export = 0,
    Name = 1,
    Description = 2,
    BlockSize = 3,
}

public enum NbdCommand : ushort
{
    Read = 0,
    Write = 1,
    Disconnect = 2,
    Flush = 3,
    Trim = 4,
    Cache = 5,
    WriteZeroes = 6,
    BlockStatus = 7,
    Resize = 8,

    /// <summary>
    /// Ends the epoch in the offset field. The length is 0. Covers exactly the earlier requests of this connection. This command is not
    /// in the NBD specification and fails with EINVAL unless <see cref="ColoMetaContext.Checkpoint"/> was negotiated.
    /// </summary>
    ColoCheckpoint = 0xC010,

    /// <summary>
    /// Stores the number in the offset field. The length is 0. With the flag FUA, the changes before the previous sync point are durable on
    /// both sides. This command is not in the NBD specification.
    /// </summary>
    ColoSyncPoint = 0xC011,

    /// <summary>Fixes the snapshot whose number is in the offset field. The length is 0. It is not in the NBD specification.</summary>
    ColoSnapshot = 0xC012,

    /// <summary>Names the range of the next change, and is answered at once. It is not in the NBD specification.</summary>
    ColoIntent = 0xC013,
}

/// <summary>NBD_REPLY_TYPE_*: kinds of structured reply chunks. The upper bit marks an error.</summary>
public enum NbdReplyType : ushort
{
    None = 0,
    OffsetData = 1,
    OffsetHole = 2,
    BlockStatus = 5,
    BlockStatusExtended = 6,
    Error = 0x8001,
    ErrorOffset = 0x8002,
}

public static class ColoCookie
{
    /// <summary>
    /// An ESHUTDOWN reply with this cookie answers no request. It says that the server stops in order. It is not in the NBD specification.
    /// </summary>
    public const ulong Stop = ulong.MaxValue;
}

public static class ColoMetaContext
{
    public const string BaseAllocation = "base:allocation";

    public const string Checkpoint = "colo:checkpoint";
}

/// <summary>NBD_FLAG_* of the server's greeting.</summary>
[Flags]
public enum NbdHandshakeFlags : ushort
{
    None = 0,
    FixedNewstyle = 1 << 0,
    NoZeroes = 1 << 1,
}

/// <summary>NBD_FLAG_C_* of the client's answer.</summary>
[Flags]
public enum NbdClientFlags : uint
{
    None = 0,
    FixedNewstyle = 1 << 0,
    NoZeroes = 1 << 1,
}

/// <summary>NBD_FLAG_* of an export.</summary>
[Flags]
public enum NbdTransmissionFlags : ushort
{
    None = 0,
    HasFlags = 1 << 0,
    ReadOnly = 1 << 1,
    SendFlush = 1 << 2,
    SendFua = 1 << 3,
    Rotational = 1 << 4,
    SendTrim = 1 << 5,
    SendWriteZeroes = 1 << 6,
    SendDf = 1 << 7,
    CanMultiConn = 1 << 8,
    SendResize = 1 << 9,
    SendCache = 1 << 10,
    SendFastZero = 1 << 11,
    BlockStatusPayload = 1 << 12,
}

/// <summary>NBD_CMD_FLAG_* of a request.</summary>
[Flags]
public enum NbdCommandFlags : ushort
{
    None = 0,
    Fua = 1 << 0,
    NoHole = 1 << 1,
    Df = 1 << 2,
    ReqOne = 1 << 3,
    FastZero = 1 << 4,
    PayloadLength = 1 << 5,
}

[Flags]
public enum NbdReplyFlags : ushort
{
    None = 0,
    Done = 1 << 0,
}
