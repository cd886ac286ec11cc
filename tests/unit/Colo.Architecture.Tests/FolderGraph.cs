using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.CSharp.Syntax;
using Mono.Cecil;

namespace Colo.Architecture.Tests;

/// <summary>A type of one top folder of a project uses a type of another. Files in the project's root belong to no folder.</summary>
internal sealed record FolderReference(string From, string To, string User, string Used);

/// <summary>Maps types to the folders of their files, because some projects have only one namespace.</summary>
internal static class FolderGraph
{
    public static FolderReference[] Read(string project, IEnumerable<string> files, string assembly)
    {
        (string Folder, BaseTypeDeclarationSyntax Syntax)[] declared =
        [
            .. from file in files
               let path = Path.GetRelativePath(project, file).Split('/')
               where path.Length > 1
               from type in CSharpSyntaxTree.ParseText(File.ReadAllText(file)).GetRoot()
                   .DescendantNodes(node => node is not BaseTypeDeclarationSyntax).OfType<BaseTypeDeclarationSyntax>()
               select (path[0], type),
        ];
        ILookup<string, string> folders = declared.ToLookup(type => FullName(type.Syntax), type => type.Folder);
        using ModuleDefinition module = ModuleDefinition.ReadModule(assembly);

        // The compiler leaves no trace of a constant's type, so those come from the sources.
        ILookup<string, string> constants = module.Types
            .SelectMany(type => type.Fields.Where(field => field.HasConstant))
            .ToLookup(field => $"{field.DeclaringType.Name}.{field.Name}", field => NameOf(field.DeclaringType));
        IEnumerable<(string User, string Used)> uses =
        [
            .. module.Types.SelectMany(UsedBy, (user, used) => (NameOf(user), NameOf(used))),
            .. from type in declared
               from access in type.Syntax.DescendantNodes().OfType<MemberAccessExpressionSyntax>()
               let owners = constants[$"{access.Expression.GetLastToken()}.{access.Name}"]
               where owners.Count() == 1
               select (FullName(type.Syntax), owners.Single()),
        ];
        return
        [
            .. from use in uses.Distinct()
               from source in folders[use.User].Distinct()
               from target in folders[use.Used].Distinct()
               where source != target
               select new FolderReference(source, target, use.User.Split('.')[^1], use.Used.Split('.')[^1]),
        ];
    }

    /// <summary>Returns the references that are part of a cycle.</summary>
    public static IEnumerable<FolderReference> InCycles(FolderReference[] references)
    {
        HashSet<(string From, string To)> reached = [.. references.Select(reference => (reference.From, reference.To))];
        foreach (string via in references.Select(reference => reference.From).Distinct())
        {
            reached.UnionWith([.. from a in reached where a.To == via from b in reached where b.From == via select (a.From, b.To)]);
        }

        return references.Where(reference => reached.Contains((reference.To, reference.From)));
    }

    private static string FullName(BaseTypeDeclarationSyntax type) =>
        $"{(type.Parent as BaseNamespaceDeclarationSyntax)?.Name}.{type.Identifier}";

    private static string NameOf(TypeReference type) =>
        type.DeclaringType is { } outer ? NameOf(outer) : $"{type.Namespace}.{type.Name.Split('`')[0]}";

    private static IEnumerable<TypeReference> UsedBy(TypeDefinition type) => ((IEnumerable<object?>)
    [
        type.BaseType,
        .. type.Interfaces.Select(implemented => implemented.InterfaceType),
        .. type.Fields.Select(field => field.FieldType),
        .. type.Methods.Select(method => method.ReturnType),
        .. type.Methods.SelectMany(method => method.Parameters, (_, parameter) => parameter.ParameterType),
        .. type.Methods.Where(method => method.HasBody).SelectMany(method => method.Body.Instructions, (_, step) => step.Operand),
        .. type.Properties.SelectMany(property => property.CustomAttributes).Concat(type.CustomAttributes).Select(a => a.AttributeType),
    ]).SelectMany(TypesIn).Concat(type.NestedTypes.SelectMany(UsedBy));

    private static IEnumerable<TypeReference> TypesIn(object? operand) => operand switch
    {
        GenericInstanceType generic => [generic.ElementType, .. generic.GenericArguments.SelectMany(TypesIn)],
        GenericInstanceMethod generic => [.. TypesIn(generic.DeclaringType), .. generic.GenericArguments.SelectMany(TypesIn)],
        TypeSpecification wrapper => TypesIn(wrapper.ElementType),
        GenericParameter => [],
        TypeReference type => [type],
        MemberReference member => TypesIn(member.DeclaringType),
        _ => [],
    };
}
