//! The objects whose bytes are pinned. Together they use every field and variant of format 2. When a
//! descriptor gains a field, give it its default here: the pinned bytes do not have it.

use catalog::{
    BoundSql, CheckConstraint, ColumnDescriptor, ColumnId, ConstraintDescriptor, ConstraintKind,
    DatabaseDescriptor, Dependency, ForeignKey, Generated, Identity, IndexColumn, IndexDescriptor,
    IndexState, RoleDescriptor, RoleMembership, SchemaDescriptor, SequenceDescriptor,
    TableDescriptor, ViewColumn, ViewDescriptor,
};
use core_domain::TableId;
use datum::{ColumnType, SqlType};
use syntax::schema::{ForeignKeyAction, ForeignKeyMatch};

pub fn database() -> DatabaseDescriptor {
    DatabaseDescriptor {
        large_objects: Default::default(),
        oid: 20_001,
        name: "shop".into(),
        owner: 10,
        group: 7,
        is_template: false,
        allow_connections: true,
        connection_limit: -1,
        locale: None,
        publications: Vec::new(),
        event_triggers: Vec::new(),
        change_log: None,
        results: catalog::FunctionResults::Released,
    }
}

pub fn schema() -> SchemaDescriptor {
    SchemaDescriptor { oid: 20_002, database: 20_001, name: "上海".into(), owner: 10 }
}

/// Any two flags differ in at least one role, so that swapped flags are noticed.
pub fn roles() -> [RoleDescriptor; 3] {
    [0, 1, 2].map(|bit| {
        let flag = |number: u32| (number >> bit) & 1 == 1;
        RoleDescriptor {
            oid: 20_010 + bit,
            name: format!("role{bit}"),
            superuser: flag(1),
            inherit: flag(2),
            create_role: flag(3),
            create_db: flag(4),
            login: flag(5),
            replication: flag(6),
            bypass_rls: flag(7),
            connection_limit: 30,
            password: flag(1).then(|| "verifier".into()),
            valid_until: flag(2).then_some(-1_700_000_000_000_000),
            member_of: vec![RoleMembership {
                admin_option: flag(1),
                ..RoleMembership::new(11, 10)
            }],
        }
    })
}

pub fn sequence() -> SequenceDescriptor {
    SequenceDescriptor {
        storage: None,
        oid: 20_003,
        database: 20_001,
        schema: 20_002,
        name: "tickets".into(),
        owner: 10,
        type_oid: 20,
        start: 100,
        increment: -5,
        min: i64::MIN,
        max: i64::MAX,
        cache: 32,
        cycle: true,
        owned_by: Some((20_005, ColumnId(300))),
    }
}

pub fn view() -> ViewDescriptor {
    let ty = ColumnType::new(SqlType::Varchar, 12);
    ViewDescriptor {
        oid: 20_004,
        database: 20_001,
        schema: 20_002,
        name: "names".into(),
        owner: 10,
        columns: vec![ViewColumn { name: "name".into(), collation: None, ty }],
        definition: BoundSql::from_binder("SELECT name FROM orders"),
        search_path: vec!["$user".into(), "public".into()],
        dependencies: vec![Dependency { relation: 20_005, columns: vec![ColumnId(300)] }],
        version: 3,
        options: Default::default(),
        defaults: Vec::new(),
        triggers: Vec::new(),
    }
}

pub fn table() -> TableDescriptor {
    TableDescriptor {
        materialized: None,
        triggers: Vec::new(),
        foreign_keys_disabled: false,
        row_security: Default::default(),
        publishing: Default::default(),
        statistics: Vec::new(),
        partition_key: None,
        partition_of: None,
        inheritance: Default::default(),
        oid: 20_005,
        database: 20_001,
        schema: 20_002,
        name: "orders".into(),
        owner: 10,
        id: TableId::new(7, 20_006),
        columns: vec![plain_column(1), full_column()],
        next_column: ColumnId(301),
        next_index: 4,
        indexes: vec![
            index(1, IndexState::Public),
            index(2, IndexState::WriteOnly),
            index(3, IndexState::DeleteOnly),
        ],
        constraints: constraints(),
        options: catalog::TableOptions {
            plain: vec![("fillfactor".into(), "70".into())],
            expiration: None,
        },
        version: 9,
        row_id_min: 0,
        of_type: None,
    }
}

pub fn comment() -> String {
    "one row for each order".into()
}

pub fn settings() -> Vec<(String, String)> {
    vec![("consistency".into(), "causal".into())]
}

pub fn plain_column(id: u16) -> ColumnDescriptor {
    ColumnDescriptor {
        id: ColumnId(id),
        name: format!("c{id}"),
        ty: ColumnType::new(SqlType::Int4, -1),
        not_null: false,
        default: None,
        missing: None,
        generated: None,
        identity: None,
        default_sequences: Vec::new(),
        not_null_name: None,
        not_null_scope: catalog::NotNullScope::Plain,
        collation: None,
    }
}

fn full_column() -> ColumnDescriptor {
    ColumnDescriptor {
        ty: ColumnType::new(SqlType::Array(Box::new(SqlType::Varchar)), 12),
        not_null: true,
        default: Some(BoundSql::from_binder("nextval('tickets')")),
        missing: Some(vec![0, 1, 128, 255]),
        generated: Some(Generated {
            sql: BoundSql::from_binder("c1 + 1"),
            uses: vec![ColumnId(1)],
            is_virtual: false,
        }),
        identity: Some(Identity { always: true, sequence: 20_003 }),
        default_sequences: vec![20_003],
        collation: Some(catalog::collation::C_COLLATION),
        ..plain_column(300)
    }
}

fn index(id: u32, state: IndexState) -> IndexDescriptor {
    IndexDescriptor {
        expressions: Vec::new(),
        operator_classes: Vec::new(),
        collations: Vec::new(),
        oid: 20_020 + id,
        id,
        name: format!("index{id}"),
        unique: id < 3,
        primary: id == 1,
        nulls_not_distinct: id == 2,
        columns: vec![IndexColumn {
            column: ColumnId(1),
            descending: id == 2,
            nulls_first: id == 3,
        }],
        include: vec![ColumnId(300)],
        predicate: (id == 3).then(|| BoundSql::from_binder("c1 > 0")),
        method: "btree".into(),
        state,
        ..IndexDescriptor::default()
    }
}

fn constraints() -> Vec<ConstraintDescriptor> {
    let foreign_key = |on_delete, on_update, match_type| {
        ConstraintKind::ForeignKey(ForeignKey {
            columns: vec![ColumnId(300)],
            referenced_table: 20_005,
            referenced_columns: vec![ColumnId(1)],
            referenced_index: 20_021,
            on_delete,
            on_update,
            match_type,
            set_on_delete: Vec::new(),
            has_period: false,
            not_enforced: false,
        })
    };
    use ForeignKeyAction::{Cascade, NoAction, Restrict, SetDefault, SetNull};
    let kinds = [
        ConstraintKind::PrimaryKey { index: 20_021 },
        ConstraintKind::Unique { index: 20_022 },
        ConstraintKind::Check(CheckConstraint {
            sql: BoundSql::from_binder("c1 < 9"),
            columns: vec![ColumnId(1)],
            no_inherit: false,
            not_enforced: false,
            is_not_null: false,
        }),
        foreign_key(NoAction, Restrict, ForeignKeyMatch::Simple),
        foreign_key(Cascade, SetNull, ForeignKeyMatch::Full),
        foreign_key(SetDefault, NoAction, ForeignKeyMatch::Simple),
    ];
    let constraint = |(number, kind): (u32, _)| ConstraintDescriptor {
        oid: 20_030 + number,
        name: format!("constraint{number}"),
        kind,
        validated: number != 2,
        deferrable: number > 3,
        initially_deferred: number == 5,
        parent: None,
    };
    (0..).zip(kinds).map(constraint).collect()
}
