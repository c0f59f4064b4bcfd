extension Pointer {
    /// For the OpenAPI descriptions.
    package static var schema: Schema {
        PointerRules.shape.requestSchema.named("DocumentReference")
    }

    /// The SNOMED CT codes of the pointer types.
    package static var types: [String] { PointerRules.types.values.flatMap { $0 }.sorted() }

    package static var categories: [String] { PointerRules.types.keys.sorted() }
}
