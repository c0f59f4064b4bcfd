import JSON

extension Shape {
    /// Describes the values that `check` accepts.
    var requestSchema: Schema { schema(isRequest: true) }

    /// Describes the values that `pruned` returns, which can have legacy codes and overlong text.
    var responseSchema: Schema { schema(isRequest: false) }

    private func schema(isRequest: Bool) -> Schema {
        switch self {
        case .any: return .any
        case .text(let most): return isRequest ? Schema.string.with("maxLength", most) : .string
        case .code(let codes, let legacy): return .code(isRequest ? codes : codes + legacy)
        case .date: return .date
        // Not the format date-time, because FHIR's dateTime can lack the time.
        case .dateTime: return Schema.string.described("A FHIR dateTime")
        case .boolean: return .boolean
        case .integer(let range): return .integer(range)
        case .list(let item, let counts): return .list(item.schema(isRequest: isRequest), counts)
        case .object(let members, let required, let isOpen):
            let object = Schema.object(
                members: members.map { ($0.name, $0.shape.schema(isRequest: isRequest)) },
                required: required)
            return isOpen ? object : object.with("additionalProperties", .bool(false))
        case .byURL(let choices, let other):
            let known = choices.map { url, shape -> Schema in
                guard case .object(let members, let required, let isOpen) = shape else {
                    return shape.schema(isRequest: isRequest)
                }
                let selected = [("url", .code([url]))] + members.filter { $0.name != "url" }
                return Shape.object(selected, required: ["url"] + required, isOpen: isOpen)
                    .schema(isRequest: isRequest)
            }
            guard other != nil else { return .anyOf(known) }
            let url = Schema.string.with("not", Schema.code(choices.map(\.name)).json)
            return .anyOf(known + [.object(["url": url], required: ["url"])])
        }
    }
}
