using System.Collections;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Colo.Contracts;

/// <summary>
/// Prints a message without the fields that have the option debug_redact. The generated ToString ignores that option, but it calls
/// <see cref="ICustomDiagnosticMessage"/>, also for nested messages. So each message with such a field is listed below.
/// </summary>
internal static class SecretFields
{
    public static string PrintWithout(IMessage message)
    {
        IMessage copy = message.Descriptor.Parser.ParseFrom(message.ToByteString());
        Clear(copy);
        return JsonFormatter.Default.Format(copy);
    }

    private static void Clear(IMessage message)
    {
        foreach (FieldDescriptor field in message.Descriptor.Fields.InDeclarationOrder())
        {
            if (field.GetOptions() is { DebugRedact: true })
            {
                field.Accessor.Clear(message);
            }

            object? value = field.Accessor.GetValue(message);
            foreach (IMessage nested in ((value as IDictionary)?.Values ?? value as IList ?? new[] { value }).OfType<IMessage>())
            {
                Clear(nested);
            }
        }
    }
}

public sealed partial class FillAccess : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class FillRequest : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class ReadVmDefinitionReply : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class SnapshotLocation : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class SnapshotReport : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class StoredBackup : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class StoreVmDefinitionRequest : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class UploadBackupRequest : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class VmEndpoint : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class VmOrder : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}

public sealed partial class VmReport : ICustomDiagnosticMessage
{
    public string ToDiagnosticString() => SecretFields.PrintWithout(this);
}
