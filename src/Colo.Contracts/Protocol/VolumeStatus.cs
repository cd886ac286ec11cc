using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Colo.Contracts;

public sealed partial class VolumeStatus
{
    /// <summary>The longest messages of a correct agent have about 500 characters.</summary>
    public const int MaxTextLength = 600;

    /// <summary>A smaller status is far below the operator's limit, so its texts need no check.</summary>
    private const int SmallBytes = 4096;

    /// <summary>Truncates all texts. They may quote a peer, and one oversized status makes the operator reject the whole node.</summary>
    public VolumeStatus WithShortTexts()
    {
        if (CalculateSize() > SmallBytes)
        {
            Truncate(this);
        }

        return this;
    }

    private static void Truncate(IMessage message)
    {
        foreach (FieldDescriptor field in message.Descriptor.Fields.InDeclarationOrder())
        {
            switch (field.Accessor.GetValue(message))
            {
                case string { Length: > MaxTextLength } text:
                    field.Accessor.SetValue(message, Printable.Of(text, MaxTextLength));
                    break;
                case IMessage inner:
                    Truncate(inner);
                    break;
            }
        }
    }
}
