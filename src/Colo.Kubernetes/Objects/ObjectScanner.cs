using System.Buffers;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>
/// Copies one JSON value out of a stream, without managedFields and the other omitted members. It keeps at most
/// <paramref name="maxBytes"/>, and still finds the end and the identity of a larger object. The deserializer validates the copy.
/// </summary>
/// <remarks>Utf8JsonReader cannot do this, because it needs each token in memory as a whole.</remarks>
internal sealed class ObjectScanner(int maxBytes, IReadOnlyList<string> omitted) : IDisposable
{
    /// <summary>Any user who may edit an object can inflate them, or nest them deeper than .NET reads.</summary>
    private const string ManagedFields = "metadata.managedFields";

    /// <summary>A parsed label takes up to twenty times its text. Kubernetes does not limit their number.</summary>
    private const int MaxMetadataValues = 8192;

    /// <summary>A value's object header, and its entry in a list or dictionary.</summary>
    private const int BytesPerValue = 48;

    /// <summary>Longer than any name in Kubernetes.</summary>
    private const int MaxTextBytes = 512;

    private const int FirstBytes = 16 << 10;

    private readonly byte[] text = new byte[MaxTextBytes];
    private readonly byte[] path = new byte[2 * MaxTextBytes];
    private byte[] copy = [];
    private State at;

    public bool IsComplete => at.IsComplete;

    /// <summary>Null unless the value exceeds a limit.</summary>
    public string? Excess =>
        at.Length > maxBytes
            ? $"the object has {at.Length >> 10} KiB, and at most {maxBytes >> 10} KiB are allowed: "
                + "remove labels, annotations or finalizers"
        : at.MetadataValues > MaxMetadataValues
            ? $"the object has over {MaxMetadataValues} labels, annotations, finalizers and owners: remove some"
        : null;

    /// <summary>Empty if the value is too long.</summary>
    public ReadOnlySpan<byte> Json => at.Length > maxBytes ? [] : copy.AsSpan(0, (int)at.Length);

    /// <summary>Estimates the memory of the parsed object. Its text is UTF-16, and its metadata may be parsed twice.</summary>
    public long ParsedBytes => (2 * (at.Length + at.MetadataBytes)) + (BytesPerValue * (at.Values + at.MetadataValues));

    /// <summary>Name, namespace, UID and version, even if the rest of the object is invalid.</summary>
    public V1ObjectMeta Identity =>
        new() { Name = at.Name ?? "", NamespaceProperty = at.Namespace, Uid = at.Uid, ResourceVersion = at.Version ?? "" };

    private ReadOnlySpan<byte> LastString => at.TextLength > MaxTextBytes ? [] : text.AsSpan(0, Math.Max(0, at.TextLength - 1));

    /// <summary>Prepares for the next value. A watch must not keep the buffer of its largest object.</summary>
    public void Reset()
    {
        at = default;
        if (copy.Length > FirstBytes)
        {
            Dispose();
        }
    }

    /// <summary>Returns the number of bytes that belong to the value.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public int Scan(ReadOnlySpan<byte> input)
    {
        int used = 0;
        while (used < input.Length && !at.IsComplete)
        {
            if (at.IsInString)
            {
                used += ScanString(input[used..]);
            }
            else if (at.Depth == 0 && input[used] is (byte)',' or (byte)'}' or (byte)']')
            {
                at.IsComplete = at.Length > 0 ? true : throw new JsonException("a value is missing");
            }
            else
            {
                ScanByte(input[used++]);
            }
        }

        return used;
    }

    public void Dispose()
    {
        if (copy.Length > 0)
        {
            ArrayPool<byte>.Shared.Return(copy);
            copy = [];
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void ScanByte(byte next)
    {
        switch ((char)next)
        {
            case ' ' or '\t' or '\r' or '\n':
                return;
            case '"':
                (at.IsInString, at.IsMemberValue, at.TextLength, at.StringStart) = (true, at.Previous == ':', 0, at.Length);
                break;
            case ':' when at.Depth is 1 or 2 && at.OmittedDepth == 0:
                BeginMember();
                break;
            case ',' when at.OmittedDepth == at.Depth:
                (at.OmittedDepth, at.Previous) = (0, next);
                return;
            case ',':
                CountValue();
                break;
            case '{' or '[':
                at.Depth++;
                CountValue();
                break;
            case '}' or ']':
                if (at.OmittedDepth == at.Depth)
                {
                    at.OmittedDepth = 0;
                    at.Length -= Json is [.., (byte)','] ? 1 : 0;
                }

                at.IsComplete = --at.Depth == 0;
                break;
        }

        at.Previous = next;
        Keep(new(in next));
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private int ScanString(ReadOnlySpan<byte> input)
    {
        int special = at.IsEscaped ? 0 : input.IndexOfAny((byte)'"', (byte)'\\');
        ReadOnlySpan<byte> part = special < 0 ? input : input[..(special + 1)];
        Keep(part);
        if (at.Depth <= 2)
        {
            bool fits = at.TextLength <= MaxTextBytes && part.TryCopyTo(text.AsSpan(at.TextLength));
            at.TextLength = fits ? at.TextLength + part.Length : MaxTextBytes + 1;
        }

        bool hasEnded = !at.IsEscaped && part[^1] == '"';
        at.IsEscaped = !at.IsEscaped && part[^1] == '\\';
        if (hasEnded)
        {
            (at.IsInString, at.IsComplete) = (false, at.Depth == 0);
            if (at is { Depth: 2, IsInMetadata: true, IsMemberValue: true, OmittedDepth: 0 })
            {
                NoteIdentity();
            }
        }

        return part.Length;
    }

    private void BeginMember()
    {
        int start = at.Depth == 1 ? 0 : at.ParentLength + 1;
        LastString.CopyTo(path.AsSpan(start));
        at.PathLength = start + LastString.Length;
        if (at.Depth == 1)
        {
            (at.ParentLength, at.IsInMetadata) = (at.PathLength, IsAt("metadata"));
            path[at.ParentLength] = (byte)'.';
        }

        if (IsAt(ManagedFields) || omitted.Any(IsAt))
        {
            (at.OmittedDepth, at.Length) = (at.Depth, at.StringStart);
        }
    }

    private void NoteIdentity()
    {
        at.Name = ValueAt("metadata.name") ?? at.Name;
        at.Namespace = ValueAt("metadata.namespace") ?? at.Namespace;
        at.Uid = ValueAt("metadata.uid") ?? at.Uid;
        at.Version = ValueAt("metadata.resourceVersion") ?? at.Version;

        string? ValueAt(string member) => IsAt(member) ? Encoding.UTF8.GetString(LastString) : null;
    }

    private bool IsAt(string member) => Ascii.Equals(path.AsSpan(0, at.PathLength), member);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void CountValue()
    {
        if (at.OmittedDepth == 0)
        {
            at.Values++;
            at.MetadataValues += at.IsInMetadata ? 1 : 0;
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Keep(ReadOnlySpan<byte> part)
    {
        if (at.OmittedDepth != 0)
        {
            return;
        }

        long end = at.Length + part.Length;
        if (end <= maxBytes)
        {
            if (end > copy.Length)
            {
                byte[] larger = ArrayPool<byte>.Shared.Rent(Math.Max(FirstBytes, (int)end));
                Json.CopyTo(larger);
                Dispose();
                copy = larger;
            }

            part.CopyTo(copy.AsSpan((int)at.Length));
        }

        at.Length = end;
        at.MetadataBytes += at.IsInMetadata ? part.Length : 0;
    }

    private struct State
    {
        /// <summary>The length of the copy. It keeps counting beyond the limit.</summary>
        public long Length;
        public long Values;
        public long MetadataBytes;
        public long MetadataValues;
        public long StringStart;
        public int Depth;

        /// <summary>The depth of the member that is being skipped, or 0.</summary>
        public int OmittedDepth;
        public int TextLength;
        public int ParentLength;
        public int PathLength;

        /// <summary>The last byte outside a string.</summary>
        public byte Previous;
        public bool IsInString;
        public bool IsEscaped;
        public bool IsMemberValue;
        public bool IsInMetadata;
        public bool IsComplete;
        public string? Name;
        public string? Namespace;
        public string? Uid;
        public string? Version;
    }
}
